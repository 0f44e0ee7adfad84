package tests_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
)

type headers = map[string][]string

// A described entry is one as text: its revision, operation, key, headers and value.
func describe(e *kv.Entry) string {
	return fmt.Sprintf("%d %s %s %v %q %d", e.Revision, e.Operation, e.Key, e.Headers, e.Value, e.Size)
}

// readings returns every entry of a bucket as each call that reads returns it.
func readings(t *testing.T, b *kv.Bucket) map[string][]string {
	t.Helper()
	all := map[string][]string{}
	add := func(call string, e *kv.Entry) { all[call] = append(all[call], describe(e)) }
	for key, err := range b.Keys(t.Context(), ">") {
		require.NoError(t, err)
		e, err := b.Get(t.Context(), key)
		require.NoError(t, err)
		add("get", &e)
		e, err = b.GetRevision(t.Context(), key, e.Revision)
		require.NoError(t, err)
		add("get revision", &e)
		history, err := b.History(t.Context(), key)
		require.NoError(t, err)
		add("history", &history[len(history)-1])
	}
	for e, err := range b.Entries(t.Context(), ">") {
		require.NoError(t, err)
		add("entries", &e)
	}
	for call, opts := range map[string][]kv.WatchOption{
		"watch": {kv.IgnoreDeletes()}, "watch revisions": {kv.IncludeHistory()}, "watch without values": {kv.MetaOnly()},
	} {
		w, err := b.Watch(t.Context(), ">", opts...)
		require.NoError(t, err)
		for e, err := range w.Events(t.Context()) {
			require.NoError(t, err)
			if e.CaughtUp {
				break
			}
			add(call, &e.Entry)
		}
		w.Stop()
	}
	return all
}

func TestHeaders(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{History: 3})
		write := func(revision uint64, err error) uint64 {
			t.Helper()
			require.NoError(t, err)
			return revision
		}
		trace := kv.Headers(headers{"traceparent": {"00-1"}, "Empty": {""}, "none": nil, "A": {"1", " 2 "}})
		first := write(b.Put(t.Context(), "a", []byte("v\r\n\r\n"), trace))
		write(b.Create(t.Context(), "b", nil, trace, kv.KeyTTL(time.Hour)))
		write(b.Update(t.Context(), "a", []byte("without"), first))
		write(b.Revert(t.Context(), "a", first))
		write(b.Revert(t.Context(), "a", first, kv.Headers(headers{"new": {"ö"}})))
		_, err := b.Apply(t.Context(), kv.PutOp("c", []byte("x"), trace), kv.DeleteOp("b", kv.Headers(headers{"reason": {"old"}})))
		require.NoError(t, err)
		const traced = "map[A:[1  2 ] Empty:[] traceparent:[00-1]]"
		live := []string{`5 PUT a map[new:[ö]] "v\r\n\r\n" 5`, `6 PUT c ` + traced + ` "x" 1`}
		require.Equal(t, map[string][]string{
			"get": live, "get revision": live, "history": live, "entries": live, "watch": live,
			"watch revisions": {
				`2 PUT b ` + traced + ` "" 0`, `3 PUT a map[] "without" 7`, `4 PUT a ` + traced + ` "v\r\n\r\n" 5`, live[0], live[1],
				`7 DELETE b map[reason:[old]] "" 0`,
			},
			"watch without values": {
				`5 PUT a map[new:[ö]] "" 5`, `6 PUT c ` + traced + ` "" 1`, `7 DELETE b map[reason:[old]] "" 0`,
			},
		}, readings(t, b))
		for e, err := range b.Entries(t.Context(), "c", kv.MetaOnly()) {
			require.NoError(t, err)
			require.Equal(t, `6 PUT c `+traced+` "" 1`, describe(&e))
		}
	})
}

func TestInvalidHeaders(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	for reason, h := range map[string]headers{
		"a name is empty": {"": {"v"}},
		`the name "a:b" has a colon or a line break`:  {"a:b": {"v"}},
		`the name "a\nb" has a colon or a line break`: {"a\nb": nil},
		`the value of "a" has a line break`:           {"a": {"v", "v\r"}},
	} {
		_, err := b.Put(t.Context(), "k", nil, kv.Headers(h))
		require.Equal(t, &kv.OptionError{Op: "put", Option: "Headers", Reason: "is invalid: " + reason}, err)
	}
}

// Limits count headers as the documentation says.
func TestHeadersCount(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{MaxValueSize: 20, MaxBytes: 42})
		h := kv.Headers(headers{"ab": {"1", "234"}}) // 2+1+4, 2+3+4 and 2 bytes
		_, err := b.Put(t.Context(), "k", []byte("123"), h)
		require.ErrorIs(t, err, kv.ErrValueTooLarge)
		_, err = b.Put(t.Context(), "k", []byte("12"), h)
		require.NoError(t, err)
		st, err := b.Status(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 21, st.Bytes)
		_, err = b.Put(t.Context(), "l", []byte("12"), h)
		require.NoError(t, err)
		_, err = b.Put(t.Context(), "m", nil)
		require.ErrorIs(t, err, kv.ErrBucketFull)
	})
}

// The headers of a marker are not a value that a revert could write, or find too large.
func TestRevertToAMarkerWithHeadersFindsNoValue(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{})
		marker, err := b.Delete(t.Context(), "k", kv.Headers(headers{"Reason": {"obsolete"}}))
		require.NoError(t, err)
		require.NoError(t, errOf(db.UpdateBucket(t.Context(), kv.Config{Bucket: "B", MaxValueSize: 1})))
		require.ErrorIs(t, errOf(b.Revert(t.Context(), "k", marker)), kv.ErrKeyNotFound)
	})
}

var foreignKeys = []string{"user:1", "a@b", "größe", "x*", "latin.\xe9"}

// Keys that only a server accepts need an option to be written, and none to be read or removed.
func TestForeignKeys(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{History: 2, LimitMarkerTTL: time.Hour})
		_, err := b.Put(t.Context(), "user:1", nil)
		require.ErrorIs(t, err, kv.ErrInvalidKey)
		_, err = b.Delete(t.Context(), "user:1")
		require.ErrorIs(t, err, kv.ErrInvalidKey)
		_, err = b.Watch(t.Context(), "user:1")
		require.ErrorIs(t, err, kv.ErrInvalidPattern)
		early, err := b.Watch(t.Context(), "user:1", kv.UpdatesOnly(), kv.AnyKey())
		require.NoError(t, err)
		for _, key := range []string{"", "a b", "a..b", ".a", "*", "a.>", "a\tb", "a\x00b", "a\n"} {
			_, err := b.Put(t.Context(), key, nil, kv.AnyKey())
			require.ErrorIs(t, err, kv.ErrInvalidKey, "%q", key)
		}
		put := func(key string, opts ...kv.PutOption) uint64 {
			t.Helper()
			revision, err := b.PutString(t.Context(), key, "v", append(opts, kv.AnyKey())...)
			require.NoError(t, err)
			return revision
		}
		put("plain")
		for _, key := range foreignKeys {
			put(key)
		}
		e, err := early.Next(t.Context())
		require.NoError(t, err)
		require.Equal(t, "user:1", e.Key)

		// The rule stays for keys that exist.
		_, err = b.Put(t.Context(), "user:1", nil)
		require.ErrorIs(t, err, kv.ErrInvalidKey)
		for call, entries := range readings(t, b) {
			require.Len(t, entries, 1+len(foreignKeys), call)
		}
		var keys []string
		for after := ""; ; {
			last := ""
			for key, err := range b.Keys(t.Context(), ">", kv.After(after), kv.Limit(1)) {
				require.NoError(t, err)
				last = key
			}
			if last == "" {
				break
			}
			keys, after = append(keys, last), last
		}
		require.Equal(t, []string{"a@b", "größe", "latin.\xe9", "plain", "user:1", "x*"}, keys)

		// Every kind of removal works.
		_, err = b.Delete(t.Context(), "user:1", kv.LastRevision(1))
		require.ErrorIs(t, err, kv.ErrRevisionMismatch)
		_, err = b.Delete(t.Context(), "user:1")
		require.NoError(t, err)
		_, err = b.Purge(t.Context(), "a@b")
		require.NoError(t, err)
		erased, err := b.Erase(t.Context(), "größe", 100)
		require.NoError(t, err)
		require.Equal(t, 1, erased)
		put("x*", kv.KeyTTL(time.Minute))
		time.Sleep(2 * time.Minute)
		history, err := b.History(t.Context(), "x*")
		require.NoError(t, err)
		require.Equal(t, kv.Purge, history[len(history)-1].Operation) // a limit marker
	})
}

// Calls report their own errors for keys that only a server accepts, and not that the key is invalid.
func TestErrorsOfForeignKeys(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{History: 5})
		_, err := b.Edit(t.Context(), "user:1", increment)
		require.ErrorIs(t, err, kv.ErrInvalidKey)
		for range 2 {
			revision, err := b.Edit(t.Context(), "user:1", increment, kv.AnyKey())
			require.NoError(t, err)
			e, err := b.Get(t.Context(), "user:1")
			require.NoError(t, err)
			require.Equal(t, "1", string(e.Value))
			_, err = b.Undo(t.Context(), "user:1", revision)
			require.NoError(t, err)
			_, err = b.Get(t.Context(), "user:1")
			require.ErrorIs(t, err, kv.ErrKeyNotFound)
		}

		ended, end := context.WithCancel(t.Context())
		end()
		require.Equal(t, context.Canceled, errOf(b.Get(ended, "user:1")))
		require.Equal(t, context.Canceled, errOf(b.History(ended, "user:1")))
		require.Equal(t, context.Canceled, errOf(b.Delete(ended, "user:1")))
		require.Equal(t, context.Canceled, errOf(b.Purge(ended, "user:1")))
		require.ErrorIs(t, errOf(b.Put(ended, "user:1", nil)), kv.ErrInvalidKey)
		require.ErrorIs(t, errOf(b.Delete(ended, "a b")), kv.ErrInvalidKey, "no server accepts it")

		_, err = b.Apply(t.Context(), kv.DeleteOp("user:1"), kv.DeleteOp("user:2"))
		rejected, ok := errors.AsType[*kv.BatchError](err)
		require.True(t, ok, err)
		require.Equal(t, "user:2", rejected.Key)
		require.ErrorIs(t, err, kv.ErrInvalidKey)
	})
}

// Headers and foreign keys survive a restart, a compaction, a backup, a repair and an export.
func TestExtendedBucketsOnDisk(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	db, err := kv.Open(at("db"))
	require.NoError(t, err)
	plain, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "plain"})
	require.NoError(t, err)
	apitest.Put(t, plain, "a", "b")
	b := apitest.NewBucket(t, db, kv.Config{History: 2})
	apitest.Put(t, b, "before")
	for i, key := range foreignKeys {
		for range 3 {
			_, err := b.Put(t.Context(), key, []byte{0xff, byte(i)}, kv.AnyKey(), kv.Headers(headers{"h": {key}}))
			require.NoError(t, err)
		}
	}
	_, err = b.Delete(t.Context(), "a@b", kv.Headers(headers{"why": {"x"}}))
	require.NoError(t, err)
	apitest.Put(t, b, "after")
	want := readings(t, b)
	var text, archive bytes.Buffer
	require.NoError(t, b.Export(t.Context(), &text))
	require.NoError(t, db.Backup(t.Context(), &archive))
	require.NoError(t, b.Compact(t.Context()))
	require.Equal(t, want, readings(t, b))
	require.NoError(t, db.Close())

	require.NoError(t, kv.Restore(t.Context(), &archive, at("restored")))
	_, err = kv.Repair(t.Context(), at("db"), at("repaired"), nil)
	require.NoError(t, err)
	for _, name := range []string{"db", "restored", "repaired"} {
		report, err := kv.Verify(t.Context(), at(name), nil)
		require.NoError(t, err)
		require.NoError(t, report.Err())
		db, err := kv.Open(at(name))
		require.NoError(t, err)
		b, err := db.Bucket(t.Context(), "B")
		require.NoError(t, err)
		require.Equal(t, want, readings(t, b), name)
		var again bytes.Buffer
		require.NoError(t, b.Export(t.Context(), &again))
		require.Equal(t, text.String(), again.String())
		imported, err := db.ImportAs(t.Context(), "imported", &again)
		require.NoError(t, err)
		require.Equal(t, want, readings(t, imported))
		require.NoError(t, db.Close())
	}
}

// A rejected write does not change which keys and patterns the bucket accepts, nor its export.
func TestRejectedWriteLeavesNoFlags(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := apitest.NewBucket(t, db, kv.Config{})
		var before, after bytes.Buffer
		require.NoError(t, b.Export(ctx, &before))

		_, err := b.Update(ctx, "user:1", nil, 7, kv.AnyKey(), kv.Headers(map[string][]string{"By": {"ann"}}))
		require.ErrorIs(t, err, kv.ErrRevisionMismatch)

		require.ErrorIs(t, errOf(b.Get(ctx, "user:1")), kv.ErrInvalidKey)
		require.NoError(t, b.Export(ctx, &after))
		require.Equal(t, before.String(), after.String())
	})
}

func TestACopyMarksItsHeaders(t *testing.T) {
	const value, job = "bad", "Job: 41\r\n\r\n"
	for _, limit := range []int{-1, len(value + job)} {
		ctx := t.Context()
		b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "B", History: 9, MaxValueSize: int32(limit)})
		require.NoError(t, err)
		require.NoError(t, errOf(b.PutString(ctx, "k", value, kv.Headers(headers{"Job": {"41"}}))))
		for name, restore := range map[string]func(typo uint64) error{
			"undo":     func(typo uint64) error { return errOf(b.Undo(ctx, "k", typo)) },
			"revert":   func(uint64) error { return errOf(b.Revert(ctx, "k", 1)) },
			"rollback": func(uint64) error { return errOf(b.RevertAll(ctx, ">", 1)) },
		} {
			typo, err := b.PutString(ctx, "k", "typo")
			require.NoError(t, err)
			require.NoError(t, restore(typo), name)
			e, err := b.Get(ctx, "k")
			require.NoError(t, err)
			require.Equal(t, headers{"Job": {"41"}}, e.Headers, name)
			require.Equal(t, []string{"Job"}, e.Copied(), name)
		}
		first, err := b.GetRevision(ctx, "k", 1)
		require.NoError(t, err)
		require.Empty(t, first.Copied())
	}
}

func TestAStateThatHasFittedFitsAgain(t *testing.T) {
	const keys, size = 100, len("k00" + "Content-Type: text/plain\r\n\r\n" + "good")
	for _, evicts := range []bool{false, true} {
		ctx := t.Context()
		fill := func(b *kv.Bucket, value string, opts ...kv.PutOption) {
			for i := range keys {
				require.NoError(t, errOf(b.PutString(ctx, fmt.Sprintf("k%02d", i), value, opts...)))
			}
		}
		config := kv.Config{Bucket: "B", MaxBytes: int64(keys * size), Evict: evicts}
		saved, err := kv.New().CreateBucket(ctx, config)
		require.NoError(t, err)
		fill(saved, "good", kv.Headers(headers{"Content-Type": {"text/plain"}}))
		b, err := kv.New().CreateBucket(ctx, config)
		require.NoError(t, err)
		fill(b, "bad")

		changes, err := b.ChangesFrom(ctx, ">", saved)
		require.NoError(t, err)
		for _, c := range changes {
			require.NoError(t, errOf(b.Write(ctx, c.Revert())))
		}
		var export bytes.Buffer
		require.NoError(t, b.Export(ctx, &export))
		require.Contains(t, export.String(), `"Revkv-Copied":["Content-Type"]`)
		imported, err := kv.New().Import(ctx, &export)
		require.NoError(t, err)
		for _, each := range []*kv.Bucket{b, imported} {
			status, err := each.Status(ctx)
			require.NoError(t, err)
			require.EqualValues(t, keys, status.Keys)
			require.Equal(t, config.MaxBytes, int64(status.Bytes))
			e, err := each.Get(ctx, "k00")
			require.NoError(t, err)
			require.Equal(t, []string{"Content-Type"}, e.Copied())
		}
	}
}
