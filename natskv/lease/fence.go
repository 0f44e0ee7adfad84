package lease

import "sync"

// A Fence protects a resource from deposed holders of a lease. The zero value accepts any token.
//
//	err := fence.Do(token, func() error { return report.write(text) })
type Fence struct {
	mu     sync.Mutex
	newest uint64
}

// Do calls do and returns its error, unless the fence has seen a greater token. In that case the
// request comes from a deposed holder, and Do returns [ErrLost]. Calls are serialized, so a request
// with a greater token waits until do has returned.
func (f *Fence) Do(token uint64, do func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if token < f.newest {
		return ErrLost
	}
	f.newest = token
	return do()
}

// Accept records a token, and reports whether the fence has seen no greater one. It is for
// receivers with their own lock, which they must hold from the call until the request has been
// executed.
func (f *Fence) Accept(token uint64) bool { return f.Do(token, func() error { return nil }) == nil }
