package cluster

import "sync"

// keyUsers counts how many concurrent attempts have registered each key. The zero value is empty.
type keyUsers struct {
	mu     sync.Mutex
	counts map[string]int
}

// add registers the keys of an attempt, and reports whether another attempt has registered one of them.
func (u *keyUsers) add(keys []string) (contended bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.counts == nil {
		u.counts = map[string]int{}
	}
	for _, key := range keys {
		u.counts[key]++
		contended = contended || u.counts[key] > 1
	}
	return contended
}

func (u *keyUsers) remove(keys []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, key := range keys {
		u.counts[key]--
		if u.counts[key] == 0 {
			delete(u.counts, key)
		}
	}
}

// isContended reports whether several attempts have registered a key.
func (u *keyUsers) isContended(key string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.counts[key] > 1
}
