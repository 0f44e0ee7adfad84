package watch

import (
	"slices"

	"github.com/revkv/kv/internal/engine/index"
)

// Reading a value from a file allocates its record and then its plaintext. A watcher with ReadsAhead
// instead reads the neighbouring records of a batch at once, and decrypts each directly into its final
// memory (BenchmarkFirstPage in the module bench).

const (
	minReadAhead      = index.ReadAhead / 4 // a smaller batch is only prefetched
	maxReadAheadValue = 16 << 10            // this limits the memory of a batch
)

// readAhead has the values of one batch of a snapshot.
type readAhead struct {
	values [][]byte // of the versions of the batch; nil where Source.Value must be called
	memory []byte   // holds the values if the watcher lends them
}

// read reads the values of a batch. If lends is set, it overwrites those of the previous batch.
func (r *readAhead) read(view *View, batch []*index.Version, lends bool) {
	r.values = r.values[:0]
	r.memory = r.memory[:0]
	for _, v := range batch {
		r.values = append(r.values, r.allocate(int(v.Size), lends))
	}
	view.ReadValues(batch, r.values)
}

func (r *readAhead) allocate(size int, lends bool) []byte {
	switch {
	case size == 0 || size > maxReadAheadValue:
		return nil
	case !lends:
		return make([]byte, size)
	}
	from := len(r.memory)
	r.memory = slices.Grow(r.memory, size)[:from+size]
	return r.memory[from : from+size : from+size]
}

// prepareValues reads or prefetches the values of the batch that the snapshot has just found.
func (w *Watcher) prepareValues(view *View) {
	c := &w.snapshot
	switch {
	case w.NoValues:
	case w.ReadsAhead && len(c.pending) >= minReadAhead && view.ReadsBatches():
		if c.ahead == nil {
			c.ahead = new(readAhead)
		}
		c.ahead.read(view, c.pending, w.Lends)
	default:
		c.ahead = nil
		w.source.PrefetchRun(c.pending)
	}
}

// value is [Source.Value] for the version that the watcher is about to deliver. The source decides about
// a version that was dropped after its batch was read, because its value may have been erased.
func (w *Watcher) value(v *index.Version) (value []byte, ok bool, err error) {
	if c := &w.snapshot; c.ahead != nil && v.IsKept() {
		if value := c.ahead.values[len(c.ahead.values)-len(c.pending)]; value != nil {
			return value, true, nil
		}
	}
	return w.source.Value(v)
}
