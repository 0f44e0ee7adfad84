package tests_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// bucketWithHistories returns a bucket in a directory. Its 500 keys have full histories with headers.
func bucketWithHistories(b *testing.B) *kv.Bucket {
	db, err := kv.Open(b.TempDir(), kv.SyncNever())
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, db.Close()) })
	bucket, err := db.CreateBucket(b.Context(), kv.Config{Bucket: "b", History: kv.MaxHistory})
	require.NoError(b, err)
	for i := range 500 * kv.MaxHistory {
		_, err := bucket.Put(b.Context(), fmt.Sprint("key.", i%500), []byte("value"), kv.Headers(map[string][]string{"Author": {"job"}}))
		require.NoError(b, err)
	}
	return bucket
}

func BenchmarkKeysOfTransaction(b *testing.B) {
	bucket := bucketWithHistories(b)
	for b.Loop() {
		_, err := bucket.Transact(b.Context(), func(tx *kv.Tx) error {
			for _, err := range tx.Keys(">") {
				if err != nil {
					return err
				}
			}
			return nil
		})
		require.NoError(b, err)
	}
}

func BenchmarkWatchOfHistories(b *testing.B) {
	bucket := bucketWithHistories(b)
	for b.Loop() {
		w, err := bucket.Watch(b.Context(), ">", kv.IncludeHistory())
		require.NoError(b, err)
		for range 500 * kv.MaxHistory {
			if _, err := w.Next(b.Context()); err != nil {
				b.Fatal(err)
			}
		}
		w.Stop()
	}
}
