package tests_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// An attachment survives a restart and a crash, and ends with its bucket.
func TestAttachments(t *testing.T) {
	ctx := t.Context()
	disk := crashfs.New()
	for name, open := range map[string]func() *kv.DB{
		"memory": kv.New,
		"directory": func() *kv.DB {
			db, err := kv.Open("db", kv.FileSystem(disk))
			require.NoError(t, err)
			return db
		},
	} {
		t.Run(name, func(t *testing.T) {
			db := open()
			b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
			require.NoError(t, err)
			read := func(want string) {
				t.Helper()
				data, err := b.Attachment(ctx, "position")
				require.NoError(t, err)
				require.Equal(t, want, string(data))
			}
			read("")
			require.NoError(t, b.Attach(ctx, "position", []byte("1")))
			require.NoError(t, b.Attach(ctx, "position", []byte("2")))
			require.NoError(t, b.Attach(ctx, "other", []byte("3")))
			require.NoError(t, b.Attach(ctx, "other", nil))
			read("2")
			if name == "directory" {
				disk = disk.Strict()
				require.NoError(t, db.Close())
				db = open()
				b, err = db.Bucket(ctx, "B")
				require.NoError(t, err)
				read("2")
			}
			require.ErrorIs(t, b.Attach(ctx, "a/b", nil), kv.ErrInvalidOption)
			require.ErrorIs(t, b.Attach(ctx, strings.Repeat("a", 33), nil), kv.ErrInvalidOption)
			require.NoError(t, db.DeleteBucket(ctx, "B"))
			require.ErrorIs(t, b.Attach(ctx, "position", nil), kv.ErrBucketDeleted)
			b, err = db.CreateBucket(ctx, kv.Config{Bucket: "B"})
			require.NoError(t, err)
			read("")
			require.NoError(t, db.Close())
			require.ErrorIs(t, b.Attach(ctx, "position", nil), kv.ErrClosed)
			if name == "directory" {
				names, err := disk.List("db")
				require.NoError(t, err)
				require.Len(t, names, 5, "the marker, the two files of the reserve, the progress and the new bucket")
			}
		})
	}
}

// A program finds its buckets by configuration and attachments. The order is that of the names.
func TestAttached(t *testing.T) {
	ctx, disk := t.Context(), crashfs.New()
	db, err := kv.Open("db", kv.FileSystem(disk))
	require.NoError(t, err)
	for _, name := range []string{"c", "b", "a"} {
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: name, Description: name})
		require.NoError(t, err)
		if name != "b" {
			require.NoError(t, b.Attach(ctx, "position", []byte("7")))
		}
	}
	require.NoError(t, db.Close())
	db, err = kv.Open("db", kv.FileSystem(disk))
	require.NoError(t, err)
	for want, choose := range map[string]func(kv.Config, func(string) bool) bool{
		"[a c]": func(_ kv.Config, has func(string) bool) bool { return has("position") },
		"[b]":   func(cfg kv.Config, _ func(string) bool) bool { return cfg.Description == "b" },
		"[]":    func(_ kv.Config, has func(string) bool) bool { return has("other") },
	} {
		names, err := db.Attached(ctx, choose)
		require.NoError(t, err)
		require.Equal(t, want, fmt.Sprint(names))
	}
	require.NoError(t, db.Close())
	_, err = db.Attached(ctx, func(kv.Config, func(string) bool) bool { return true })
	require.ErrorIs(t, err, kv.ErrClosed)
}
