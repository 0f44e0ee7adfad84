package bench

import (
	"errors"
	"runtime"

	"github.com/dgraph-io/badger/v4"
)

// badgerEngine has the default options, except for SyncWrites and InMemory. Small values are in the tree, so
// the value log has no garbage. Badger commits concurrent transactions together.
//
// Without SyncWrites, writes are in a mapped file, so a killed process loses nothing.
type badgerEngine struct{ db *badger.DB }

func openBadger(o options) (engine, error) { return openBadgerWith(o, nil) }

func openEncryptedBadger(o options) (engine, error) { return openBadgerWith(o, encryptionKey) }

func openBadgerWith(o options, key []byte) (engine, error) {
	opts := badger.DefaultOptions(o.dir).
		WithInMemory(o.inMemory()).
		WithSyncWrites(o.sync == syncAlways && !o.inMemory()).
		WithValueLogFileSize(64 << 20). // badger maps twice as much; 32-bit systems have little address space
		WithLogger(nil)
	if key != nil && !o.inMemory() { // badger then needs a cache for its decrypted indexes
		opts = opts.WithEncryptionKey(key).WithIndexCacheSize(100 << 20)
	}
	db, err := badger.Open(opts)
	if err != nil {
		return nil, err
	}
	return &badgerEngine{db}, nil
}

func (b *badgerEngine) put(key string, value []byte) error {
	return b.db.Update(func(txn *badger.Txn) error { return txn.Set(bytesOf(key), value) })
}

func (b *badgerEngine) get(key string) (value []byte, err error) {
	err = b.db.View(func(txn *badger.Txn) error {
		item, err := txn.Get(bytesOf(key))
		if err != nil {
			return err
		}
		value, err = item.ValueCopy(nil)
		return err
	})
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil, errNotFound
	}
	return value, err
}

// list does not fetch values.
func (b *badgerEngine) list(prefix string, visit func(string) error) error {
	opts := badger.DefaultIteratorOptions
	opts.PrefetchValues = false
	opts.Prefix = bytesOf(prefix)
	return b.db.View(func(txn *badger.Txn) error {
		it := txn.NewIterator(opts)
		defer it.Close()
		for it.Rewind(); it.Valid(); it.Next() {
			if err := visit(string(it.Item().Key())); err != nil {
				return err
			}
		}
		return nil
	})
}

// scanRange does not prefetch values, which is slower for short ranges of small values.
func (b *badgerEngine) scanRange(start string, limit int, visit func(string, []byte) error) error {
	opts := badger.DefaultIteratorOptions
	opts.PrefetchValues = false
	return b.db.View(func(txn *badger.Txn) error {
		it := txn.NewIterator(opts)
		defer it.Close()
		for it.Seek(bytesOf(start)); it.Valid() && limit > 0; it.Next() {
			value, err := it.Item().ValueCopy(nil)
			if err != nil {
				return err
			}
			if err := visit(string(it.Item().Key()), value); err != nil {
				return err
			}
			limit--
		}
		return nil
	})
}

func (b *badgerEngine) fill(write func(func(string, []byte) error) error) error {
	batch := b.db.NewWriteBatch()
	defer batch.Cancel()
	err := write(func(key string, value []byte) error { return batch.Set(bytesOf(key), value) })
	if err != nil {
		return err
	}
	return batch.Flush()
}

// settle merges the levels of the tree.
func (b *badgerEngine) settle() error { return b.db.Flatten(runtime.GOMAXPROCS(0)) }

func (b *badgerEngine) close() error { return b.db.Close() }
