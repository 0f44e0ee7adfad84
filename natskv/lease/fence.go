package lease

import "sync"

// A Fence protects what the holder of a lease changes. The zero value accepts every token.
//
//	err := fence.Do(token, func() error { return report.write(text) })
type Fence struct {
	mu     sync.Mutex
	newest uint64
}

// Do calls do and returns its error, if the token is the newest so far. Otherwise it returns [ErrLost]: the
// order comes from a deposed holder. Calls take turns, so no newer order overtakes it.
func (f *Fence) Do(token uint64, do func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if token < f.newest {
		return ErrLost
	}
	f.newest = token
	return do()
}

// Accept reports whether a token is the newest so far. It is for receivers with a lock of their own, which
// they hold until the order is carried out: a newer one could overtake it otherwise.
func (f *Fence) Accept(token uint64) bool { return f.Do(token, func() error { return nil }) == nil }
