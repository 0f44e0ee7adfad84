package bench

import (
	"context"
	"errors"
	"time"

	"github.com/revkv/kv"
)

// kvEngine is one bucket of revkv.
type kvEngine struct {
	db     *kv.DB
	bucket *kv.Bucket
}

func openKV(o options) (engine, error) { return openKVWith(o) }

// lazyGarbage is the share of garbage at which revkv's directory grows about as large as pebble's in BenchmarkSpace.
const lazyGarbage = 0.7

// openLazyKV opens revkv with as little compaction as pebble does, to compare the two at equal disk space.
func openLazyKV(o options) (engine, error) { return openKVWith(o, kv.CompactAt(lazyGarbage)) }

func openOnDemandKV(o options) (engine, error) { return openKVWith(o, kv.LoadOnDemand()) }

var encryptionKey = []byte("32 bytes of a key for benchmarks")

func openEncryptedKV(o options) (engine, error) { return openKVWith(o, kv.Encrypt(encryptionKey)) }

const syncInterval = 100 * time.Millisecond

// openPeriodicKV opens revkv with SyncEvery, whatever policy the options have.
func openPeriodicKV(o options) (engine, error) {
	o.sync = ""
	return openKVWith(o, kv.SyncEvery(syncInterval))
}

func openKVWith(o options, extra ...kv.OpenOption) (engine, error) {
	db, err := openDB(o, extra...)
	if err != nil {
		return nil, err
	}
	b, err := db.CreateBucket(context.Background(), kv.Config{Bucket: bucketName, History: o.revisions(), Compression: o.compress})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &kvEngine{db, b}, nil
}

func openDB(o options, extra ...kv.OpenOption) (*kv.DB, error) {
	if o.inMemory() {
		return kv.New(), nil
	}
	switch o.sync {
	case syncNever:
		extra = append(extra, kv.SyncNever())
	case syncSimulated:
		extra = append(extra, kv.FileSystem(simulatedFS{disk: o.disk}))
	}
	return kv.Open(o.dir, extra...)
}

func (e *kvEngine) put(key string, value []byte) error {
	_, err := e.bucket.Put(context.Background(), key, value)
	return err
}

func (e *kvEngine) create(key string, value []byte) error {
	_, err := e.bucket.Create(context.Background(), key, value)
	if errors.Is(err, kv.ErrKeyExists) {
		return errKeyExists
	}
	return err
}

func (e *kvEngine) update(key string, value []byte, revision uint64) (uint64, error) {
	return e.bucket.Update(context.Background(), key, value, revision)
}

func (e *kvEngine) get(key string) ([]byte, error) {
	entry, err := e.bucket.Get(context.Background(), key)
	if errors.Is(err, kv.ErrKeyNotFound) {
		return nil, errNotFound
	}
	return entry.Value, err
}

func (e *kvEngine) history(key string) ([][]byte, error) {
	entries, err := e.bucket.History(context.Background(), key)
	var values [][]byte
	for _, entry := range entries {
		values = append(values, entry.Value)
	}
	return values, err
}

func (e *kvEngine) list(prefix string, visit func(string) error) error {
	for key, err := range e.bucket.Keys(context.Background(), prefix+">") {
		if err != nil {
			return err
		}
		if err := visit(key); err != nil {
			return err
		}
	}
	return nil
}

func (e *kvEngine) scan(visit func(string, []byte) error) error {
	for entry, err := range e.bucket.Entries(context.Background(), ">") {
		if err != nil {
			return err
		}
		if err := visit(entry.Key, entry.Value); err != nil {
			return err
		}
	}
	return nil
}

func (e *kvEngine) scanRange(start string, limit int, visit func(string, []byte) error) error {
	for entry, err := range e.bucket.Entries(context.Background(), ">", kv.Between(start, ""), kv.Limit(limit)) {
		if err != nil {
			return err
		}
		if err := visit(entry.Key, entry.Value); err != nil {
			return err
		}
	}
	return nil
}

func (e *kvEngine) delete(key string) error {
	_, err := e.bucket.Delete(context.Background(), key)
	return err
}

func (e *kvEngine) watch(pattern string, updatesOnly bool) (watcher, error) {
	var opts []kv.WatchOption
	if updatesOnly {
		opts = append(opts, kv.UpdatesOnly())
	}
	w, err := e.bucket.Watch(context.Background(), pattern, opts...)
	if err != nil {
		return nil, err
	}
	return kvWatcher{w}, nil
}

func (e *kvEngine) close() error { return e.db.Close() }

type kvWatcher struct{ *kv.Watcher }

func (w kvWatcher) next() (event, error) {
	e, err := w.Next(context.Background())
	if errors.Is(err, kv.ErrWatcherStopped) {
		err = errStopped
	}
	return event{key: e.Entry.Key, value: e.Entry.Value, caughtUp: e.CaughtUp}, err
}

func (w kvWatcher) stop() error {
	w.Stop()
	return nil
}
