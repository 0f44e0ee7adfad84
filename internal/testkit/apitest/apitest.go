// Package apitest has the helpers that the tests of package kv share with those in the directory
// tests. Only tests import it.
package apitest

import (
	"fmt"
	"iter"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// Everywhere runs a test in a bubble, with an empty database in memory and with one in files.
func Everywhere(t *testing.T, test func(t *testing.T, db *kv.DB)) {
	for name, open := range map[string]func() (*kv.DB, error){
		"memory": func() (*kv.DB, error) { return kv.New(), nil },
		"files":  func() (*kv.DB, error) { return kv.Open("db", kv.FileSystem(crashfs.New()), kv.SegmentSize(1<<16)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, err := open()
				require.NoError(t, err)
				t.Cleanup(func() { require.NoError(t, db.Close()) })
				test(t, db)
			})
		})
	}
}

// NewBucket creates a bucket with the name B.
func NewBucket(t testing.TB, db *kv.DB, cfg kv.Config) *kv.Bucket {
	t.Helper()
	cfg.Bucket = "B"
	b, err := db.CreateBucket(t.Context(), cfg)
	require.NoError(t, err)
	return b
}

// Put writes the value v1 to the first key, v2 to the second one, and so on.
func Put(t testing.TB, b *kv.Bucket, keys ...string) {
	t.Helper()
	for i, key := range keys {
		_, err := b.PutString(t.Context(), key, fmt.Sprint("v", i+1))
		require.NoError(t, err)
	}
}

// Dump is kvtest.Dump for a call that must succeed.
func Dump(t testing.TB, b *kv.Bucket) string {
	t.Helper()
	text, err := kvtest.Dump(t.Context(), b)
	require.NoError(t, err)
	return text
}

// LoopError returns the error of a loop, which must come with the last pair.
func LoopError[T any](list iter.Seq2[T, error]) (last error) {
	for _, err := range list {
		if last != nil {
			return fmt.Errorf("the loop continues after %w", last)
		}
		last = err
	}
	return last
}

// Listed returns the entries of a listing as "key=value", and its error.
func Listed(entries iter.Seq2[kv.Entry, error]) (list []string, err error) {
	for e, err := range entries {
		if err != nil {
			return list, err
		}
		list = append(list, e.Key+"="+string(e.Value))
	}
	return list, nil
}
