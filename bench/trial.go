package bench

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
)

// A trial is an open engine and the data that it must hold.
type trial struct {
	engine
	open     func(options) (engine, error)
	options  options
	data     *dataset
	version  []uint32 // of each key's value
	revision []uint64 // of each key, for engines with revisions
	shares   uint64   // calls of share, each of which picks other keys
}

// newTrial opens an empty engine.
func newTrial(open func(options) (engine, error), o options, data *dataset) (*trial, error) {
	t := &trial{open: open, data: data, version: make([]uint32, len(data.keys)), revision: make([]uint64, len(data.keys))}
	return t, t.reopen(o)
}

// reopen opens the engine after finish.
func (t *trial) reopen(o options) (err error) {
	t.options = o
	t.engine, err = t.open(o)
	return err
}

// fill writes all keys, as often as the depth says, and completes background work.
func (t *trial) fill() error {
	keys := len(t.data.keys)
	write := func(put func(string, []byte) error) error {
		for n := range max(t.options.depth, 1) * keys {
			i, version := n%keys, uint32(n/keys)
			// The key is a copy, as engines may keep it.
			if err := put(strings.Clone(t.data.keys[i]), t.data.value(i, version)); err != nil {
				return err
			}
			t.version[i], t.revision[i] = version, uint64(n+1)
		}
		return nil
	}
	return load(t.engine, t.options, write)
}

// load passes an engine's fastest way to put to write, and completes background work.
func load(e engine, o options, write func(put func(string, []byte) error) error) error {
	if f, ok := e.(filler); ok {
		if err := f.fill(write); err != nil {
			return err
		}
	} else if err := write(e.put); err != nil {
		return err
	}
	if s, ok := e.(settler); ok && !o.inMemory() {
		return s.settle()
	}
	return nil
}

// finish checks the data, closes the engine and writes its files to disk.
func (t *trial) finish() error {
	err := errors.Join(t.check(), t.close())
	if err != nil || t.options.inMemory() {
		return err
	}
	return syncFiles(t.options.dir)
}

// check compares about a thousand keys with the values written last.
func (t *trial) check() error {
	for i := 0; i < len(t.data.keys); i += max(len(t.data.keys)/1000, 1) {
		got, err := t.get(t.data.keys[i])
		if errors.Is(err, errors.ErrUnsupported) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("check %q: %w", t.data.keys[i], err)
		}
		if !bytes.Equal(got, t.data.value(i, t.version[i])) {
			return fmt.Errorf("check %q: the value is not version %d", t.data.keys[i], t.version[i])
		}
	}
	return nil
}

// A worker is one of the goroutines of a benchmark. It picks from all keys: a share of them would
// fit into the CPU cache.
type worker struct {
	first, ops int // its share of the operations
	keys       int
	rng        *rand.Rand
}

// pick returns the index of a random key.
func (w *worker) pick() int { return w.rng.IntN(w.keys) }

// claimed is set in the version of a key while a worker writes it.
const claimed = 1 << 31

// claim picks a key that no other worker is writing, so that its final value is known. It returns
// the version to write, which the caller then passes to release.
func (t *trial) claim(w *worker) (i int, version uint32) {
	for {
		i = w.pick()
		current := atomic.LoadUint32(&t.version[i]) &^ claimed
		if atomic.CompareAndSwapUint32(&t.version[i], current, current|claimed) {
			return i, current + 1
		}
	}
}

func (t *trial) release(i int, version uint32) { atomic.StoreUint32(&t.version[i], version) }

// share splits operations among n workers and waits for them.
func (t *trial) share(n, ops int, work func(*trial, *worker) error) error {
	keys, errs := len(t.data.keys), make([]error, n)
	t.shares++
	var all sync.WaitGroup
	for i := range n {
		w := &worker{first: i * ops / n, keys: keys, rng: rand.New(rand.NewPCG(t.shares, uint64(i)))}
		w.ops = (i+1)*ops/n - w.first
		all.Go(func() { errs[i] = work(t, w) })
	}
	all.Wait()
	return errors.Join(errs...)
}
