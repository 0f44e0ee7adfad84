package bench

import (
	"context"
	"errors"

	bolt "go.etcd.io/bbolt"

	"github.com/revkv/kv"
)

// These engines spread the keys of a dataset over bucketCount buckets.

const bucketCount = 100

// bucketFor returns the bucket of a key: the last two digits of its prefix.
func bucketFor(key string) string { return key[len("tenant.0"):len("tenant.000")] }

type kvBuckets struct {
	db      *kv.DB
	buckets map[string]*kvEngine
}

func openKVBuckets(o options) (engine, error) { return openSomeKVBuckets(o, bucketCount) }

// openSomeKVBuckets spreads the keys over n buckets, at most bucketCount.
func openSomeKVBuckets(o options, n int) (engine, error) {
	db, err := openDB(o)
	if err != nil {
		return nil, err
	}
	e := &kvBuckets{db, map[string]*kvEngine{}}
	for i := range bucketCount {
		b, err := db.CreateBucket(context.Background(), kv.Config{Bucket: bucketFor(prefixOf(i % n))})
		if err != nil {
			return nil, errors.Join(err, db.Close())
		}
		e.buckets[bucketFor(prefixOf(i))] = &kvEngine{db, b}
	}
	return e, nil
}

func (e *kvBuckets) put(key string, value []byte) error {
	return e.buckets[bucketFor(key)].put(key, value)
}

func (e *kvBuckets) get(key string) ([]byte, error) { return e.buckets[bucketFor(key)].get(key) }

func (e *kvBuckets) close() error { return e.db.Close() }

func openBboltBuckets(o options) (engine, error) {
	e, err := openBbolt(o)
	if err != nil {
		return nil, err
	}
	b := e.(*bboltEngine)
	b.bucketOf = func(key string) []byte { return bytesOf(bucketFor(key)) }
	return b, b.db.Update(func(tx *bolt.Tx) error {
		for i := range bucketCount {
			if _, err := tx.CreateBucketIfNotExists(b.bucketOf(prefixOf(i))); err != nil {
				return err
			}
		}
		return nil
	})
}
