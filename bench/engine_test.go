package bench

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// Every engine does what benchmarks demand, in memory and in files.
func TestEngines(t *testing.T) {
	memoryOnly, filesOnly := []string{"map", "client", "go-memdb"}, []string{"append", "bbolt", "kv-demand"}
	for _, name := range slices.Sorted(maps.Keys(engines)) {
		if !slices.Contains(filesOnly, name) {
			t.Run(name+"/memory", func(t *testing.T) { testEngine(t, name, options{depth: 3}) })
		}
		if !slices.Contains(memoryOnly, name) {
			policies := []syncPolicy{syncNever, syncAlways}
			if slices.Contains(simulatingEngines, name) {
				policies = append(policies, syncSimulated)
			}
			for _, sync := range policies {
				o := options{dir: t.TempDir(), sync: sync, writers: 4, depth: 3}
				t.Run(name+"/sync="+string(sync), func(t *testing.T) { testEngine(t, name, o) })
			}
		}
	}
}

func testEngine(t *testing.T, name string, o options) {
	const keys = 100
	e, err := newTrial(engines[name], o, newDataset(keys))
	sorted := slices.Sorted(slices.Values(e.data.keys))
	require.NoError(t, err)
	require.NoError(t, e.fill())
	if name == "append" {
		require.NoError(t, e.finish())
		return
	}
	_, err = e.get("absent")
	require.ErrorIs(t, err, errNotFound)
	if _, ok := e.engine.(historian); ok {
		require.NoError(t, e.share(4, keys, (*trial).histories))
	}
	require.NoError(t, e.share(4, keys, (*trial).updates))
	if u, ok := e.engine.(updater); ok {
		_, err := u.update(e.data.keys[0], nil, 1)
		require.Error(t, err, "revision 1 is not the newest")
	}
	if _, ok := e.engine.(lister); ok {
		require.NoError(t, e.list(sorted, ""))
		require.NoError(t, e.list(sorted, "tenant.077."))
	}
	if _, ok := e.engine.(scanner); ok {
		require.NoError(t, e.scan())
	}
	if r, ok := e.engine.(rangeScanner); ok {
		for start, want := range map[string][]string{sorted[10]: sorted[10:15], sorted[keys-2]: sorted[keys-2:]} {
			var got []string
			require.NoError(t, r.scanRange(start, 5, func(key string, _ []byte) error {
				got = append(got, key)
				return nil
			}))
			require.Equal(t, want, got)
		}
	}
	if _, ok := e.engine.(watchable); ok {
		require.NoError(t, e.catchUp())
		watchers, err := e.watch(2, ">")
		require.NoError(t, err)
		require.NoError(t, e.deliver(keys+10, watchers))
		for _, w := range watchers {
			require.NoError(t, w.stop())
			_, err := w.next()
			require.ErrorIs(t, err, errStopped)
		}
	}
	if c, ok := e.engine.(creator); ok {
		require.ErrorIs(t, c.create(e.data.keys[0], nil), errKeyExists)
		require.NoError(t, c.create("new", []byte("value")))
		value, err := e.get("new")
		require.NoError(t, err)
		require.Equal(t, "value", string(value))
	}
	require.NoError(t, e.share(4, keys, (*trial).puts))
	require.NoError(t, e.share(4, keys, (*trial).gets))
	requireOwnValue(t, e)
	require.NoError(t, e.finish())
	if !o.inMemory() {
		require.NoError(t, e.reopen(o))
		require.NoError(t, e.finish())
	}
}

// requireOwnValue checks that an engine returns a copy, which the caller may change.
func requireOwnValue(t *testing.T, e *trial) {
	value, err := e.get(e.data.keys[0])
	require.NoError(t, err)
	clear(value)
	require.NoError(t, e.check())
}

// Every worker reads and writes all keys, and concurrent writers of a key leave a known value.
func TestWorkersShareAllKeys(t *testing.T) {
	const keys, workers = 10, 8
	e, err := newTrial(openKV, options{}, newDataset(keys))
	require.NoError(t, err)
	require.NoError(t, e.fill())
	require.NoError(t, e.share(workers, workers, func(_ *trial, w *worker) error {
		picked := map[int]bool{}
		for range 100 * keys {
			picked[w.pick()] = true
		}
		assert.Len(t, picked, keys)
		return nil
	}))
	require.NoError(t, e.share(workers, 5000, (*trial).updates))
	require.NoError(t, e.share(workers, 5000, (*trial).puts))
	require.NoError(t, e.finish())
}

// An unsynced write of pebble-write is in its log file when put returns.
func TestWritingPebbleBuffersNothing(t *testing.T) {
	e, err := newTrial(openWritingPebble, options{dir: t.TempDir(), sync: syncNever}, newDataset(20))
	require.NoError(t, err)
	for i := range e.data.keys {
		require.NoError(t, e.putNext(i))
		logs, err := filepath.Glob(filepath.Join(e.options.dir, "*.log"))
		require.NoError(t, err)
		require.Len(t, logs, 1)
		log, err := os.ReadFile(logs[0])
		require.NoError(t, err)
		require.True(t, bytes.Contains(log, e.data.value(i, 1)), "write %d", i)
	}
	require.NoError(t, e.finish())
}

// A faulty engine is kv with a defect in one method. It ignores a key or the oldest revision.
type faulty struct {
	*kvEngine
	method, key string
}

func (f *faulty) put(key string, value []byte) error {
	if f.method == "put" && key == f.key {
		return nil
	}
	return f.kvEngine.put(key, value)
}

func (f *faulty) history(key string) ([][]byte, error) {
	values, err := f.kvEngine.history(key)
	if f.method == "history" {
		values = values[1:]
	}
	return values, err
}

func (f *faulty) list(prefix string, visit func(string) error) error {
	return f.kvEngine.list(prefix, func(key string) error {
		if f.method == "list" && key == f.key {
			return nil
		}
		return visit(key)
	})
}

func (f *faulty) watch(pattern string, updatesOnly bool) (watcher, error) {
	w, err := f.kvEngine.watch(pattern, updatesOnly)
	return &faultyWatcher{w, f}, err
}

type faultyWatcher struct {
	watcher
	engine *faulty
}

func (w *faultyWatcher) next() (event, error) {
	e, err := w.watcher.next()
	if w.engine.method == "watch" && e.key == w.engine.key {
		return w.watcher.next()
	}
	return e, err
}

// A benchmark fails if the engine is wrong.
func TestWrongAnswers(t *testing.T) {
	const keys = 100
	data := newDataset(keys)
	sorted := slices.Sorted(slices.Values(data.keys))
	for method, work := range map[string]func(*trial) error{
		"put":     func(e *trial) error { return e.finish() },
		"history": func(e *trial) error { return e.share(1, 1, (*trial).histories) },
		"list":    func(e *trial) error { return e.list(sorted, "") },
		"watch":   (*trial).catchUp,
	} {
		for _, defect := range []string{"", method} {
			e, err := newTrial(func(o options) (engine, error) {
				e, err := openKV(o)
				return &faulty{e.(*kvEngine), defect, data.keys[7]}, err
			}, options{depth: 2}, data)
			require.NoError(t, err)
			require.NoError(t, e.fill())
			assert.Equal(t, defect != "", work(e) != nil, "%s, defect %q", method, defect)
		}
	}
}

// The baseline appends as many bytes for a put as revkv.
func TestAppendWritesAsMuch(t *testing.T) {
	perPut := func(open func(options) (engine, error)) float64 {
		const keys = 2000
		e, err := newTrial(open, options{dir: t.TempDir(), sync: syncNever}, newDataset(keys))
		require.NoError(t, err)
		require.NoError(t, e.fill())
		before := written(t, e.options.dir)
		for i := range 200 {
			require.NoError(t, e.putNext(i))
		}
		after := written(t, e.options.dir)
		require.NoError(t, e.close())
		return float64(after-before) / 200
	}
	uncompacted := func(o options) (engine, error) {
		db, err := kv.Open(o.dir, kv.SyncNever(), kv.CompactAt(0.99))
		require.NoError(t, err)
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: bucketName})
		return &kvEngine{db, b}, err
	}
	assert.InDelta(t, perPut(uncompacted), perPut(openAppend), 3)
}

// written returns the bytes of the files below dir, without preallocated zeros and the reserve, which grows on its own.
func written(t *testing.T, dir string) (size int) {
	require.NoError(t, walkFiles(dir, func(path string, _ fs.DirEntry) error {
		if filepath.Base(path) == reserve {
			return nil
		}
		data, err := os.ReadFile(path)
		size += len(bytes.TrimRight(data, "\x00"))
		return err
	}))
	return size
}
