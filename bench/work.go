package bench

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// What benchmarks measure. Each method fails if an answer is wrong.

func (t *trial) gets(w *worker) error {
	for range w.ops {
		i := w.pick()
		value, err := t.get(t.data.key(i, 0))
		if err != nil {
			return err
		}
		if len(value) != valueSize {
			return fmt.Errorf("get %q: %d bytes", t.data.keys[i], len(value))
		}
	}
	return nil
}

func (t *trial) puts(w *worker) error {
	for range w.ops {
		i, version := t.claim(w)
		err := t.put(t.data.key(i, version), t.data.value(i, version))
		t.release(i, version)
		if err != nil {
			return err
		}
	}
	return nil
}

// putNext writes the next version of the i-th key. It is for a single writer.
func (t *trial) putNext(i int) error {
	t.version[i]++
	return t.put(t.data.key(i, t.version[i]), t.data.value(i, t.version[i]))
}

// updates writes like puts if the engine has no revisions.
func (t *trial) updates(w *worker) error {
	u, ok := t.engine.(updater)
	if !ok {
		return t.puts(w)
	}
	for range w.ops {
		i, version := t.claim(w)
		revision, err := u.update(t.data.key(i, version), t.data.value(i, version), t.revision[i])
		t.revision[i] = revision
		t.release(i, version)
		if err != nil {
			return err
		}
	}
	return nil
}

// creates creates one key per operation, in the order of the dataset.
func (t *trial) creates(w *worker) error {
	for i := w.first; i < w.first+w.ops; i++ {
		if err := t.engine.(creator).create(t.data.keys[i], t.data.value(i, 0)); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) histories(w *worker) error {
	for range w.ops {
		i := w.pick()
		values, err := t.engine.(historian).history(t.data.keys[i])
		if err != nil {
			return err
		}
		if len(values) != t.options.depth {
			return fmt.Errorf("history of %q: %d revisions, expected %d", t.data.keys[i], len(values), t.options.depth)
		}
		for version, value := range values {
			if !bytes.Equal(value, t.data.value(i, uint32(version))) {
				return fmt.Errorf("history of %q: revision %d has the wrong value", t.data.keys[i], version+1)
			}
		}
	}
	return nil
}

// list lists the keys that begin with prefix. sorted has all keys.
func (t *trial) list(sorted []string, prefix string) error {
	from, _ := slices.BinarySearch(sorted, prefix)
	expected := sorted[from:]
	err := t.engine.(lister).list(prefix, func(key string) error {
		if len(expected) == 0 || key != expected[0] {
			return fmt.Errorf("list %q: unexpected key %q", prefix, key)
		}
		expected = expected[1:]
		return nil
	})
	if err == nil && len(expected) > 0 && strings.HasPrefix(expected[0], prefix) {
		err = fmt.Errorf("list %q: %q is missing", prefix, expected[0])
	}
	return err
}

// An entryReader calls visit with entries until visit fails.
type entryReader func(visit func(key string, value []byte) error) error

// scan reads all entries in order.
func (t *trial) scan() error { return t.readAll(t.scanAll) }

// catchUp reads all entries from a new watcher, or scans an engine without watchers.
func (t *trial) catchUp() error { return t.readAll(t.initialEntries) }

func (t *trial) scanAll(visit func(string, []byte) error) error {
	return t.engine.(scanner).scan(visit)
}

func (t *trial) initialEntries(visit func(string, []byte) error) error {
	engine, ok := t.engine.(watchable)
	if !ok {
		return t.scanAll(visit)
	}
	w, err := engine.watch(">", false)
	if err != nil {
		return err
	}
	for {
		e, err := w.next()
		if err == nil && !e.caughtUp {
			err = visit(e.key, e.value)
		}
		if err != nil || e.caughtUp {
			return errors.Join(err, w.stop())
		}
	}
}

// readAll checks that read visits all entries.
func (t *trial) readAll(read entryReader) error { return expectEntries(len(t.data.keys), read) }

// expectEntries checks how many entries read visits, and the sizes of their values.
func expectEntries(expected int, read entryReader) error {
	entries := 0
	err := read(func(key string, value []byte) error {
		entries++
		if len(value) != valueSize {
			return fmt.Errorf("%q has %d bytes", key, len(value))
		}
		return nil
	})
	if err == nil && entries != expected {
		err = fmt.Errorf("%d entries, expected %d", entries, expected)
	}
	return err
}

// watch returns n watchers of new entries.
func (t *trial) watch(n int, pattern string) ([]watcher, error) {
	watchers := make([]watcher, n)
	for i := range watchers {
		var err error
		if watchers[i], err = t.engine.(watchable).watch(pattern, true); err != nil {
			return nil, err
		}
	}
	return watchers, nil
}

// deliver writes ops keys and waits until each watcher has received all of them. It fails after a minute.
func (t *trial) deliver(ops int, watchers []watcher) error {
	timeout := time.AfterFunc(time.Minute, func() {
		for _, w := range watchers {
			_ = w.stop()
		}
	})
	defer timeout.Stop()
	for ops > 0 {
		lap := min(ops, len(t.data.keys)) // a watcher may skip a value that is overwritten
		ops -= lap
		errs := make([]error, len(watchers))
		var all sync.WaitGroup
		for i, w := range watchers {
			all.Go(func() { errs[i] = t.receive(w, lap) })
		}
		for i := range lap {
			if err := t.putNext(i); err != nil {
				return err
			}
		}
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}
	return nil
}

// receive expects the first keys in order.
func (t *trial) receive(w watcher, keys int) error {
	for _, key := range t.data.keys[:keys] {
		e, err := w.next()
		if err != nil {
			return err
		}
		if e.key != key || len(e.value) != valueSize {
			return fmt.Errorf("watch: received %q with %d bytes, expected %q", e.key, len(e.value), key)
		}
	}
	return nil
}
