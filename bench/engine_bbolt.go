package bench

import (
	"bytes"
	"path/filepath"
	"time"

	bolt "go.etcd.io/bbolt"
)

// bboltEngine has one bucket in a file. The free list is a map, which the documentation calls "faster in almost
// all circumstances", and statistics are off, which helps concurrent reads.
//
// One writer uses Update. Concurrent writers use Batch, with a batch size equal to their number, so a batch is
// committed when all of them have joined.
//
// Unsynced writes use NoSync, which the documentation has for bulk loading: a power cut can lose the whole file.
type bboltEngine struct {
	db       *bolt.DB
	commit   bboltCommit
	bucketOf func(key string) []byte
}

var bboltBucket = []byte("bench")

// bboltFill is the number of keys per transaction of fill. Larger transactions leave more free pages.
const bboltFill = 1000

func openBbolt(o options) (engine, error) {
	db, err := bolt.Open(filepath.Join(o.dir, "bbolt.db"), 0o600, &bolt.Options{
		Timeout:      time.Second,
		FreelistType: bolt.FreelistMapType,
		NoStatistics: true,
		NoSync:       o.sync == syncNever || o.sync == syncSimulated,
		// This makes commits faster and opening slower.
		NoFreelistSync: o.writers > 0,
	})
	if err != nil {
		return nil, err
	}
	b := &bboltEngine{db: db, commit: db.Update, bucketOf: func(string) []byte { return bboltBucket }}
	if o.writers > 1 {
		db.MaxBatchSize = o.writers
		b.commit = db.Batch
	}
	if o.sync == syncSimulated {
		b.commit = withSimulatedFsyncs(b.commit)
	}
	exists := false
	err = db.View(func(tx *bolt.Tx) error {
		exists = tx.Bucket(bboltBucket) != nil
		return nil
	})
	if err != nil || exists { // a short run must not pay for a commit here
		return b, err
	}
	err = db.Update(func(tx *bolt.Tx) error {
		_, err := tx.CreateBucket(bboltBucket)
		return err
	})
	return b, err
}

// A bboltCommit is DB.Update or DB.Batch.
type bboltCommit = func(func(*bolt.Tx) error) error

// withSimulatedFsyncs makes each transaction of a database with NoSync wait for two fsyncs: those of
// its pages and of its meta page. bbolt holds its write lock during the waits, as during real ones.
func withSimulatedFsyncs(commit bboltCommit) bboltCommit {
	var synced int // the ID of the last transaction; guarded by that lock
	return func(write func(*bolt.Tx) error) error {
		return commit(func(tx *bolt.Tx) error {
			if tx.ID() != synced {
				synced = tx.ID()
				block(simulatedFsync)
				block(simulatedFsync)
			}
			return write(tx)
		})
	}
}

func (b *bboltEngine) put(key string, value []byte) error {
	return b.commit(func(tx *bolt.Tx) error { return tx.Bucket(b.bucketOf(key)).Put(bytesOf(key), value) })
}

func (b *bboltEngine) get(key string) (value []byte, err error) {
	err = b.db.View(func(tx *bolt.Tx) error {
		v := tx.Bucket(b.bucketOf(key)).Get(bytesOf(key))
		if v == nil {
			return errNotFound
		}
		value = bytes.Clone(v) // v is valid until the transaction ends
		return nil
	})
	return value, err
}

func (b *bboltEngine) list(prefix string, visit func(string) error) error {
	return b.db.View(func(tx *bolt.Tx) error {
		cursor := tx.Bucket(bboltBucket).Cursor()
		for key, _ := cursor.Seek(bytesOf(prefix)); key != nil && bytes.HasPrefix(key, bytesOf(prefix)); key, _ = cursor.Next() {
			if err := visit(string(key)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *bboltEngine) scanRange(start string, limit int, visit func(string, []byte) error) error {
	return b.db.View(func(tx *bolt.Tx) error {
		cursor := tx.Bucket(bboltBucket).Cursor()
		for key, value := cursor.Seek(bytesOf(start)); key != nil && limit > 0; key, value = cursor.Next() {
			if err := visit(string(key), bytes.Clone(value)); err != nil {
				return err
			}
			limit--
		}
		return nil
	})
}

func (b *bboltEngine) fill(write func(func(string, []byte) error) error) error {
	tx, err := b.db.Begin(true)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // does nothing after Commit
	n := 0
	err = write(func(key string, value []byte) error {
		if n++; n%bboltFill == 0 {
			if err := tx.Commit(); err != nil {
				return err
			}
			if tx, err = b.db.Begin(true); err != nil {
				return err
			}
		}
		return tx.Bucket(b.bucketOf(key)).Put(bytesOf(key), value)
	})
	if err != nil {
		return err
	}
	return tx.Commit()
}

func (b *bboltEngine) close() error { return b.db.Close() }
