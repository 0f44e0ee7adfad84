package tests_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/memstore"
)

func errOf[T any](_ T, err error) error { return err }

// TestMissingArguments omits required arguments. The calls read nothing and create nothing.
func TestMissingArguments(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	t.Chdir(dir)
	db := kv.New()
	b := apitest.NewBucket(t, db, kv.Config{})
	for want, err := range map[string]error{
		`kv: export: invalid option: w is nil`:                                             b.Export(ctx, nil),
		`kv: import: invalid option: r is nil`:                                             errOf(db.Import(ctx, nil)),
		`kv: backup: invalid option: w is nil`:                                             db.Backup(ctx, nil),
		`kv: restore: invalid option: r is nil`:                                            kv.Restore(ctx, nil, "db"),
		`kv: restore: invalid option: dir is empty; "." is the current directory`:          kv.Restore(ctx, new(bytes.Buffer), ""),
		`kv: open: invalid option: dir is empty; "." is the current directory`:             errOf(kv.Open("")),
		`kv: open for reading: invalid option: dir is empty; "." is the current directory`: errOf(kv.OpenReadOnly("")),
		`kv: verify: invalid option: dir is empty; "." is the current directory`:           errOf(kv.Verify(ctx, "", nil)),
		`kv: repair: invalid option: src is empty; "." is the current directory`:           errOf(kv.Repair(ctx, "", "db", nil)),
		`kv: repair: invalid option: dst is empty; "." is the current directory`:           errOf(kv.Repair(ctx, "db", "", nil)),
	} {
		require.ErrorIs(t, err, kv.ErrInvalidOption, want)
		require.Equal(t, want, err.Error())
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

// Errors are structs with the details. The texts have them too.
func TestErrors(t *testing.T) {
	ctx, put := t.Context(), kv.PutOp("new", nil)
	b := apitest.NewBucket(t, kv.New(), kv.Config{History: 2, MaxValueSize: 5, MaxBytes: 13})
	for range 3 {
		require.NoError(t, errOf(b.PutString(ctx, "k", "12345")))
	}
	revision := func(op string, wanted uint64, err error) error {
		return &kv.RevisionError{Op: op, Bucket: "B", Key: "k", Wanted: wanted, Newest: 3, Err: err}
	}
	size := func(op string, size, limit int64, err error) error {
		return &kv.SizeError{Op: op, Bucket: "B", Key: "k", Size: size, Limit: limit, Err: err}
	}
	for _, row := range []struct {
		got, want error
		text      string
	}{
		{errOf(b.Create(ctx, "k", nil)), revision("create", 0, kv.ErrKeyExists),
			`kv: create "k" in bucket "B": wrong last sequence: 3: key exists`},
		{errOf(b.Delete(ctx, "k", kv.LastRevision(2))), revision("delete", 2, kv.ErrRevisionMismatch),
			`kv: delete "k" in bucket "B": wrong last sequence: 3: key revision mismatch: expected 2`},
		{errOf(b.GetRevision(ctx, "k", 1)), revision("get revision", 1, kv.ErrKeyNotFound),
			`kv: get revision "k" in bucket "B": the key does not have revision 1: its newest revision is 3, and the bucket keeps 2 revisions per key (History)`},
		{errOf(b.PutString(ctx, "k", "123456")), size("put", 6, 5, kv.ErrValueTooLarge),
			`kv: put "k" in bucket "B": value too large: 6 bytes, the limit is 5`},
		{errOf(b.Apply(ctx, put, kv.RevertOp("k", 1))), &kv.BatchError{Index: 1, Key: "k", Err: revision("revert", 1, kv.ErrKeyNotFound)},
			`kv: batch operation 1: revert "k" in bucket "B": the key does not have revision 1: its newest revision is 3, and the bucket keeps 2 revisions per key (History)`},
		{errOf(b.Apply(ctx, kv.PutOp("l", make([]byte, 1)))),
			&kv.BatchError{Key: "l", Err: &kv.SizeError{Op: "put", Bucket: "B", Key: "l", Size: 14, Limit: 13, Err: kv.ErrBucketFull}},
			`kv: batch operation 0: put "l" in bucket "B": bucket full: 14 bytes, the limit is 13`},
	} {
		requireSameDetails(t, row.want, row.got)
		require.EqualError(t, row.got, row.text)
	}
}

// requireSameDetails compares the exported fields and the sentinels of two errors.
func requireSameDetails(t *testing.T, want, got error) {
	t.Helper()
	for errors.Unwrap(want) != nil {
		require.IsType(t, want, got)
		wanted, err := json.Marshal(want)
		require.NoError(t, err)
		fields, err := json.Marshal(got)
		require.NoError(t, err)
		require.Equal(t, string(wanted), string(fields))
		want, got = errors.Unwrap(want), errors.Unwrap(got)
	}
	require.Same(t, want, got)
}

func TestMissingRevisionNamesTheCause(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), apitest.NewBucket(t, db, kv.Config{})
		apitest.Put(t, b, "k", "k")
		require.NoError(t, errOf(b.Delete(ctx, "deleted")))
		for _, row := range []struct {
			key      string
			revision uint64
			text     string
		}{
			{"k", 1, "the key does not have revision 1: its newest revision is 2, and the bucket keeps 1 revision per key"},
			{"k", 3, "the key does not have revision 3"},
			{"deleted", 3, "revision 3 is a delete or purge marker"},
			{"absent", 1, "key not found"},
		} {
			submitted := make(chan error, 1)
			b.Submit(ctx, kv.RevertOp(row.key, row.revision), func(_ uint64, err error) { submitted <- err })
			for _, err := range []error{
				<-submitted,
				errOf(b.GetRevision(ctx, row.key, row.revision)),
				errOf(b.Revert(ctx, row.key, row.revision)),
				errOf(b.Transact(ctx, func(tx *kv.Tx) error { return tx.Revert(row.key, row.revision) })),
			} {
				require.ErrorIs(t, err, kv.ErrKeyNotFound)
				require.ErrorContains(t, err, `in bucket "B": `+row.text)
			}
		}
	})
}

// An invalid option is an error that names it.
func TestInvalidOptions(t *testing.T) {
	ctx, b := t.Context(), apitest.NewBucket(t, kv.New(), kv.Config{})
	watch := func(opts ...kv.WatchOption) error { return errOf(b.Watch(ctx, ">", opts...)) }
	for text, err := range map[string]error{
		"put: KeyTTL is 0s, it must be positive":                        errOf(b.Put(ctx, "k", nil, kv.KeyTTL(0))),
		"purge: KeyTTL is -1s, it must be positive":                     errOf(b.Purge(ctx, "k", kv.KeyTTL(-time.Second))),
		"delete: LastRevision is 0, the first revision is 1":            errOf(b.Delete(ctx, "k", kv.LastRevision(0), kv.LastRevision(1))),
		"get revision: the revision is 0, the first revision is 1":      errOf(b.GetRevision(ctx, "k", 0)),
		"revert: the revision is 0, the first revision is 1":            errOf(b.Revert(ctx, "k", 0)),
		"list keys: Limit is 0, the minimum is 1":                       apitest.LoopError(b.Keys(ctx, ">", nil, kv.Limit(0))),
		`list entries: After is not a key: "a.*": it has "*" at byte 2`: apitest.LoopError(b.Entries(ctx, ">", kv.After("a.*"))),
		"watch: ResumeFromRevision is 0, the first revision is 1":       watch(kv.ResumeFromRevision(0)),
		"watch: EveryRevision is 0, the minimum is 1":                   watch(nil, kv.EveryRevision(0)),
		"watch: UpdatesOnly cannot be used with IncludeHistory":         watch(kv.IncludeHistory(), kv.UpdatesOnly()),
	} {
		op, reason, _ := strings.Cut(text, ": ")
		require.ErrorIs(t, err, kv.ErrInvalidOption)
		require.EqualError(t, err, "kv: "+op+": invalid option: "+reason)
	}
}

// Texts of the other errors.
func TestErrorTexts(t *testing.T) {
	db := kv.New()
	b := apitest.NewBucket(t, db, kv.Config{})
	for _, row := range []struct {
		err  error
		text string
	}{
		{errOf(b.Get(t.Context(), "k")), `kv: get "k" in bucket "B": key not found`},
		{errOf(b.Put(t.Context(), "a b", nil)), `kv: put "a b" in bucket "B": invalid key: it has " " at byte 1; keys consist of a-z A-Z 0-9 - / _ = and '.', and package textkey makes one of any text`},
		{kv.CheckKey("a b"), `kv: check key "a b": invalid key: it has " " at byte 1; keys consist of a-z A-Z 0-9 - / _ = and '.', and package textkey makes one of any text`},
		{kv.CheckPattern(">>"), `kv: check pattern ">>": invalid pattern: it has ">" at byte 0`},
		{kv.CheckPattern(""), `kv: check pattern "": invalid pattern: it is empty; ">" matches all keys`},
		{kv.CheckKey(strings.Repeat("k", 5000)),
			`kv: check key "` + strings.Repeat("k", 120) + `...": invalid key: it has 5000 bytes, the maximum is 4000`},
		{errOf(db.Bucket(t.Context(), "x")), `kv: open bucket "x": bucket not found`},
		{errOf(db.Bucket(t.Context(), "x.y")), `kv: open bucket "x.y": invalid bucket name: it has "." at byte 1`},
		{errOf(db.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: 2})),
			`kv: create bucket "B": bucket exists: History is 1, not 2; CreateOrUpdateBucket changes the configuration`},
		{errOf(db.CreateBucket(t.Context(), kv.Config{Bucket: "x", History: 65})),
			`kv: create bucket "x": history too large: History is 65, the maximum is 64`},
		{errOf(db.CreateBucket(t.Context(), kv.Config{Bucket: "x", TTL: -time.Second})),
			`kv: create bucket "x": invalid config: TTL is negative: -1s`},
		//lint:ignore SA1012 what a nil context gives
		{errOf(b.Get(nil, "k")), "kv: invalid option: ctx is nil"},
	} {
		require.EqualError(t, row.err, row.text)
	}
	require.NoError(t, db.DeleteBucket(t.Context(), "B"))
	require.EqualError(t, errOf(b.Get(t.Context(), "k")), `kv: use bucket "B": bucket deleted`)
}

// A full backend creates no buckets.
type full struct{ store.Backend }

func (full) Create(string, []byte) (store.Log, error) { return nil, syscall.ENOSPC }

func TestCreateBucketWithoutSpace(t *testing.T) {
	db, err := kv.OpenBackend(full{memstore.New()})
	require.NoError(t, err)
	_, err = db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.ErrorIs(t, err, kv.ErrNotWritten)
	require.ErrorIs(t, err, syscall.ENOSPC)
	_, err = db.Bucket(t.Context(), "B")
	require.ErrorIs(t, err, kv.ErrBucketNotFound)
}

// bucketCalls are all calls on a bucket that can fail.
var bucketCalls = map[string]func(ctx context.Context, b *kv.Bucket, key string) error{
	"put":    func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.Put(ctx, key, nil)) },
	"create": func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.Create(ctx, key, nil)) },
	"update": func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.Update(ctx, key, nil, 1)) },
	"revert": func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.Revert(ctx, key, 1)) },
	"delete": func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.Delete(ctx, key)) },
	"purge":  func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.Purge(ctx, key)) },
	"apply": func(ctx context.Context, b *kv.Bucket, key string) error {
		return errOf(b.Apply(ctx, kv.PutOp(key, nil)))
	},
	"get":          func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.Get(ctx, key)) },
	"get revision": func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.GetRevision(ctx, key, 1)) },
	"history":      func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.History(ctx, key)) },
	"keys":         func(ctx context.Context, b *kv.Bucket, key string) error { return apitest.LoopError(b.Keys(ctx, key)) },
	"entries": func(ctx context.Context, b *kv.Bucket, key string) error {
		return apitest.LoopError(b.Entries(ctx, key))
	},
	"watch":         func(ctx context.Context, b *kv.Bucket, key string) error { return errOf(b.Watch(ctx, key)) },
	"status":        func(ctx context.Context, b *kv.Bucket, _ string) error { return errOf(b.Status(ctx)) },
	"purge deletes": func(ctx context.Context, b *kv.Bucket, _ string) error { return b.PurgeDeletes(ctx, 0) },
	"export":        func(ctx context.Context, b *kv.Bucket, _ string) error { return b.Export(ctx, io.Discard) },
}

// dbCalls are all calls on a database that can fail, except Close.
var dbCalls = map[string]func(ctx context.Context, db *kv.DB) error{
	"create bucket": func(ctx context.Context, db *kv.DB) error {
		return errOf(db.CreateBucket(ctx, kv.Config{Bucket: "new"}))
	},
	"update bucket": func(ctx context.Context, db *kv.DB) error { return errOf(db.UpdateBucket(ctx, kv.Config{Bucket: "B"})) },
	"create or update bucket": func(ctx context.Context, db *kv.DB) error {
		return errOf(db.CreateOrUpdateBucket(ctx, kv.Config{Bucket: "new"}))
	},
	"delete bucket": func(ctx context.Context, db *kv.DB) error { return db.DeleteBucket(ctx, "B") },
	"bucket":        func(ctx context.Context, db *kv.DB) error { return errOf(db.Bucket(ctx, "B")) },
	"buckets":       func(ctx context.Context, db *kv.DB) error { return errOf(db.Buckets(ctx)) },
	"sync":          func(ctx context.Context, db *kv.DB) error { return db.Sync(ctx) },
	"bucket names":  func(ctx context.Context, db *kv.DB) error { return errOf(db.BucketNames(ctx)) },
	"import": func(ctx context.Context, db *kv.DB) error {
		return errOf(db.Import(ctx, strings.NewReader(emptyExport)))
	},
}

// TestCallsThatCannotSucceed makes every call when it can do nothing. It returns the reason and
// changes nothing. An invalid key comes first.
func TestCallsThatCannotSucceed(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, c := range map[string]struct {
		ctx     context.Context
		prepare func(t *testing.T, db *kv.DB)
		bucket  error // of calls on the bucket
		db      error // of calls on the database; nil if they succeed
	}{
		"the context has ended": {ended, nil, context.Canceled, context.Canceled},
		"there is no context":   {nil, nil, kv.ErrInvalidOption, kv.ErrInvalidOption},
		"the bucket is deleted, and another one has its name": {t.Context(), func(t *testing.T, db *kv.DB) {
			require.NoError(t, db.DeleteBucket(t.Context(), "B"))
			apitest.NewBucket(t, db, kv.Config{})
		}, kv.ErrBucketDeleted, nil},
		"the database is closed": {
			t.Context(), func(t *testing.T, db *kv.DB) { require.NoError(t, db.Close()) }, kv.ErrClosed, kv.ErrClosed,
		},
	} {
		t.Run(name, func(t *testing.T) {
			apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
				b := apitest.NewBucket(t, db, kv.Config{History: 2})
				apitest.Put(t, b, "a", "b", "a")
				before := apitest.Dump(t, b)
				if c.prepare != nil {
					c.prepare(t, db)
				}
				for name, call := range bucketCalls {
					err := call(c.ctx, b, "a")
					require.ErrorIs(t, err, c.bucket, name)
					require.True(t, c.ctx != ended || err == context.Canceled, "%s: the error of the context is not wrapped", name)
					if err := call(c.ctx, b, "a b"); !slices.Contains([]string{"status", "purge deletes", "export"}, name) {
						require.True(t, errors.Is(err, kv.ErrInvalidKey) || errors.Is(err, kv.ErrInvalidPattern), "%s: %v", name, err)
					}
				}
				for name, call := range dbCalls {
					if c.db != nil {
						require.ErrorIs(t, call(c.ctx, db), c.db, name)
					}
				}
				if c.prepare == nil {
					require.Equal(t, before, apitest.Dump(t, b))
				}
			})
		})
	}
}
