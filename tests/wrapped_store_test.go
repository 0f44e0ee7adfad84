package tests_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// This file tests the stores that users build around the file store. It uses only the public API.

// A logWrapper is what a store does to each log that it returns.
type logWrapper func(store.Log) store.Log

func unchanged(log store.Log) store.Log { return log }

func (wrap logWrapper) apply(log store.Log, err error) (store.Log, error) {
	if err != nil {
		return nil, err
	}
	return wrap(log), nil
}

type embedsConcrete struct {
	*filestore.Backend
	wrap logWrapper
}

func (s embedsConcrete) Create(name string, config []byte) (store.Log, error) {
	return s.wrap.apply(s.Backend.Create(name, config))
}

func (s embedsConcrete) Open(name string) (store.Log, error) {
	return s.wrap.apply(s.Backend.Open(name))
}

type embedsInterface struct {
	store.Backend
	wrap logWrapper
}

func (s embedsInterface) Create(name string, config []byte) (store.Log, error) {
	return s.wrap.apply(s.Backend.Create(name, config))
}

func (s embedsInterface) Open(name string) (store.Log, error) {
	return s.wrap.apply(s.Backend.Open(name))
}

// A wrappedStore is a directory, and a way to wrap its file store.
type wrappedStore struct {
	dir   string
	embed func(*filestore.Backend) store.Backend
	files *filestore.Backend // of the last open
}

// eachStore runs a test with both kinds of store.
func eachStore(t *testing.T, wrap logWrapper, test func(*testing.T, *wrappedStore)) {
	for name, embed := range map[string]func(*filestore.Backend) store.Backend{
		"concrete":  func(b *filestore.Backend) store.Backend { return embedsConcrete{b, wrap} },
		"interface": func(b *filestore.Backend) store.Backend { return embedsInterface{b, wrap} },
	} {
		t.Run(name, func(t *testing.T) { test(t, &wrappedStore{dir: t.TempDir(), embed: embed}) })
	}
}

func (f *wrappedStore) open(t *testing.T) *kv.DB {
	t.Helper()
	var err error
	f.files, err = filestore.Open(f.dir, filestore.Options{Sync: filestore.SyncNever()})
	require.NoError(t, err)
	db, err := kv.OpenBackend(f.embed(f.files))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

const (
	wrappedBucket    = "shop"
	wrappedKeys      = 100
	wrappedValueSize = 20_000
	rawSize          = int64(wrappedKeys * wrappedValueSize)
)

func wrappedKey(i int) string { return fmt.Sprintf("k%03d", i) }
func wrappedValue(i int) string {
	return strings.Repeat(wrappedKey(i), wrappedValueSize/len(wrappedKey(i)))
}

func fillWrapped(t *testing.T, db *kv.DB, compression bool) {
	t.Helper()
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: wrappedBucket, Compression: compression})
	require.NoError(t, err)
	for i := range wrappedKeys {
		_, err := b.PutString(t.Context(), wrappedKey(i), wrappedValue(i))
		require.NoError(t, err)
	}
}

// requireFilled reads the values of fill by key, and then with a listing.
func requireFilled(t *testing.T, db *kv.DB) {
	t.Helper()
	b, err := db.Bucket(t.Context(), wrappedBucket)
	require.NoError(t, err)
	for i := range wrappedKeys {
		e, err := b.Get(t.Context(), wrappedKey(i))
		require.NoError(t, err)
		require.Equal(t, wrappedValue(i), string(e.Value))
	}
	listed := 0
	for e, err := range b.Entries(t.Context(), ">") {
		require.NoError(t, err)
		require.Equal(t, wrappedValue(listed), string(e.Value))
		listed++
	}
	require.Equal(t, wrappedKeys, listed)
}

// requireRestorable takes a backup, and finds the values of fill in it. It returns its size.
func requireRestorable(t *testing.T, backup func(context.Context, io.Writer) error) int64 {
	t.Helper()
	var archive bytes.Buffer
	require.NoError(t, backup(t.Context(), &archive))
	size := int64(archive.Len())
	dir := t.TempDir()
	require.NoError(t, kv.Restore(t.Context(), &archive, dir))
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	requireFilled(t, db)
	return size
}

func TestUnwrappedFileStoreIsADirectory(t *testing.T) {
	f := wrappedStore{dir: t.TempDir(), embed: func(b *filestore.Backend) store.Backend { return b }}
	db := f.open(t)
	fillWrapped(t, db, true)
	assert.NoError(t, db.Ping(t.Context()))
	assert.Less(t, requireRestorable(t, db.Backup), rawSize/10)
}

type countingLog struct {
	store.ValueReader
	appended, read *atomic.Int64
}

func (l countingLog) Append(records []store.Record, trim []uint64) error {
	l.appended.Add(int64(len(records)))
	return l.ValueReader.Append(records, trim)
}

func (l countingLog) Value(revision uint64) ([]byte, error) {
	l.read.Add(1)
	return l.ValueReader.Value(revision)
}

func TestNoCallBypassesAWrappedLog(t *testing.T) {
	var appended, read atomic.Int64
	count := func(log store.Log) store.Log { return countingLog{log.(store.ValueReader), &appended, &read} }
	eachStore(t, count, func(t *testing.T, f *wrappedStore) {
		db := f.open(t)
		fillWrapped(t, db, true)
		require.NoError(t, db.Close())
		requireFilled(t, f.open(t))
		assert.EqualValues(t, wrappedKeys, appended.Swap(0))
		assert.EqualValues(t, 2*wrappedKeys, read.Swap(0))
	})
}

// A compressor has some of the methods that package store does not declare, but not all.
type compressor interface {
	store.ValueReader
	store.Compacter
	SetCompression(on bool)
	Precompress(value []byte)
	DropPrecompressed(value []byte)
}

func TestCompressionOfAWrappedStore(t *testing.T) {
	for name, wrap := range map[string]logWrapper{
		"unchanged log": unchanged,
		"wrapped log":   func(log store.Log) store.Log { return struct{ compressor }{log.(compressor)} },
	} {
		t.Run(name+"/from the start", func(t *testing.T) { eachStore(t, wrap, compressFromTheStart) })
		t.Run(name+"/later", func(t *testing.T) { eachStore(t, wrap, compressLater) })
	}
}

func compressFromTheStart(t *testing.T, f *wrappedStore) {
	fillWrapped(t, f.open(t), true)
	assert.Less(t, requireRestorable(t, f.files.Backup), rawSize/10)
}

func compressLater(t *testing.T, f *wrappedStore) {
	db := f.open(t)
	fillWrapped(t, db, false)
	assert.Greater(t, requireRestorable(t, f.files.Backup), rawSize)
	b, err := db.CreateOrUpdateBucket(t.Context(), kv.Config{Bucket: wrappedBucket, Compression: true})
	require.NoError(t, err)
	require.NoError(t, b.Compact(t.Context()))
	assert.Less(t, requireRestorable(t, f.files.Backup), rawSize/10)
}

func TestBackupsNeedTheFileStoreOrAReader(t *testing.T) {
	eachStore(t, unchanged, func(t *testing.T, f *wrappedStore) {
		db := f.open(t)
		fillWrapped(t, db, false)
		assert.ErrorIs(t, db.Backup(t.Context(), io.Discard), errors.ErrUnsupported)
		_, err := kvbackup.Start(db, t.TempDir(), kvbackup.Options{Keep: time.Hour})
		assert.ErrorIs(t, err, errors.ErrUnsupported)

		requireRestorable(t, f.files.Backup)
		reader, err := kv.OpenReadOnly(f.dir, kv.Live())
		require.NoError(t, err)
		defer reader.Close()
		requireRestorable(t, reader.Backup)
	})
}

type failingLog struct{ store.ValueReader }

func (failingLog) Append([]store.Record, []uint64) error { return store.ErrFailed }

func TestPingReportsAFailedStore(t *testing.T) {
	fail := func(log store.Log) store.Log { return failingLog{log.(store.ValueReader)} }
	eachStore(t, fail, func(t *testing.T, f *wrappedStore) {
		db := f.open(t)
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: wrappedBucket})
		require.NoError(t, err)
		assert.NoError(t, db.Ping(t.Context()))
		_, err = b.PutString(t.Context(), "key", "value")
		require.ErrorIs(t, err, kv.ErrReadOnly)
		assert.ErrorIs(t, db.Ping(t.Context()), kv.ErrReadOnly)
	})
}

// OpenBackend takes no options, so it is other opens of the same directory that load on demand.
func TestLoadOnDemandReadsWhatAStoreWrites(t *testing.T) {
	eachStore(t, unchanged, func(t *testing.T, f *wrappedStore) {
		db := f.open(t)
		fillWrapped(t, db, true)
		reader, err := kv.OpenReadOnly(f.dir, kv.Live(), kv.LoadOnDemand())
		require.NoError(t, err)
		requireFilled(t, reader)
		require.NoError(t, reader.Close())
		require.NoError(t, db.Close())

		db, err = kv.Open(f.dir, kv.LoadOnDemand())
		require.NoError(t, err)
		defer db.Close()
		requireFilled(t, db)
	})
}

func TestStoreReadsWhatLoadOnDemandWrites(t *testing.T) {
	eachStore(t, unchanged, func(t *testing.T, f *wrappedStore) {
		db, err := kv.Open(f.dir, kv.LoadOnDemand(), kv.SyncNever())
		require.NoError(t, err)
		fillWrapped(t, db, true)
		require.NoError(t, db.Close())
		requireFilled(t, f.open(t))
	})
}
