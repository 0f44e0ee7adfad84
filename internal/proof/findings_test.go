package proof

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
)

// findings holds the first failure of each check, so that one defect does not hide the others.
type findings struct {
	mu    sync.Mutex // guards first
	first map[string]string
}

func (f *findings) add(check string, seed uint64, format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.first == nil {
		f.first = map[string]string{}
	}
	if _, ok := f.first[check]; !ok {
		f.first[check] = fmt.Sprintf("seed %d: %s: %s", seed, check, fmt.Sprintf(format, args...))
	}
}

func (f *findings) report(t *testing.T) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, check := range slices.Sorted(maps.Keys(f.first)) {
		t.Error(f.first[check])
	}
}
