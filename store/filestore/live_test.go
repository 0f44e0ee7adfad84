package filestore_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// Package kv does not use the public Live and Tail, so its tests do not cover them.
func TestLiveFollowsAWriter(t *testing.T) {
	b := newBucket(t, filestore.Options{})
	live, err := filestore.OpenLive(b.dir, filestore.Options{FS: b.opts.FS})
	require.NoError(t, err)
	defer live.Close()
	assert.Nil(t, live.Notify(), "a simulated file system has no notifications")

	buckets, err := live.Buckets("b")
	require.NoError(t, err)
	assert.Equal(t, []store.Bucket{{Name: "b", Config: []byte("config of b")}}, buckets)
	_, err = live.Open("missing")
	assert.ErrorIs(t, err, store.ErrNotFound)

	tail, err := live.Open("b")
	require.NoError(t, err)
	defer tail.Close()
	require.NoError(t, b.Append([]store.Record{{Revision: 1, Operation: store.Put, Key: "k", Value: []byte("v")}}, nil))
	b.Publish()
	assert.True(t, tail.Changed())
	appended, err := tail.Next()
	require.NoError(t, err)
	require.Len(t, appended.Records, 1)
	assert.Equal(t, "k", appended.Records[0].Key)
	assert.Equal(t, "config of b", string(tail.Config()))
	assert.True(t, tail.IsTold())

	snapshot, err := live.Snapshot()
	require.NoError(t, err)
	defer snapshot.Close()
	assert.ErrorIs(t, snapshot.Delete("b"), store.ErrReadOnly)
}
