package share

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/seam"
)

func holderOf(db *kv.DB) *Holder { return &Holder{DB: db, Configured: func(*kv.Bucket) {}} }

// clientOf returns a client whose streams pass through a function on their way to a database.
func clientOf(db *kv.DB, transmit func([]byte) []byte) Client {
	holder := holderOf(db)
	return Client{Exchange: func(ctx context.Context, send func(io.Writer) error) ([]byte, error) {
		var stream bytes.Buffer
		if err := send(&stream); err != nil {
			return nil, err
		}
		return holder.Execute(ctx, bytes.NewReader(transmit(stream.Bytes()))), nil
	}}
}

func unchanged(stream []byte) []byte { return stream }

func newBucket(t *testing.T) (*kv.DB, *kv.Bucket) {
	db := kv.New()
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: 5, MaxValueSize: 100})
	require.NoError(t, err)
	return db, b
}

// A holder of an earlier release would ignore a new field. See the package comment.
func TestFieldsOfTheProtocol(t *testing.T) {
	require.Equal(t, 11, reflect.TypeFor[kv.Config]().NumField())
	require.Equal(t, 13, reflect.TypeFor[seam.Op]().NumField()) // such a holder lacks the shreds of Restores, and the flag of Inherits
	require.Equal(t, 14, reflect.TypeFor[kv.Op]().NumField())   // no option of a client sets keepOwn
}

// The file has the stream of a client of version 1, and must never be recorded again.
func TestRecordedStream(t *testing.T) {
	stream, err := os.ReadFile("testdata/apply.v1.gob")
	require.NoError(t, err)
	db, b := newBucket(t)
	first, err := clientOf(db, func([]byte) []byte { return stream }).Apply(t.Context(), Identity{})
	require.NoError(t, err)
	require.EqualValues(t, 1, first)

	history, err := b.History(t.Context(), "a")
	require.NoError(t, err)
	require.Len(t, history, 3)
	require.Equal(t, "1", string(history[0].Value))
	require.Equal(t, map[string][]string{"By": {"ann"}}, history[0].Headers)
	require.Equal(t, time.Hour, history[1].Expires.Sub(history[1].Created))
	require.Equal(t, kv.Delete, history[2].Operation)
	history, err = b.History(t.Context(), "user:1")
	require.NoError(t, err)
	require.Len(t, history, 1)
	require.Equal(t, kv.Purge, history[0].Operation)
}

func TestErrorsAreThoseOfTheDatabase(t *testing.T) {
	db, b := newBucket(t)
	_, err := b.PutString(t.Context(), "a", "1")
	require.NoError(t, err)
	for _, op := range []kv.Op{
		kv.CreateOp("a", nil), kv.UpdateOp("a", nil, 7), kv.DeleteOp("a", kv.LastRevision(0)), kv.RevertOp("a", 9),
		kv.PutOp("a\xff b", nil), kv.PutOp("a", make([]byte, 101)), kv.PutOp("a", nil, kv.KeyTTL(-1)),
		kv.PutOp("a", nil, kv.Headers(map[string][]string{"a:b": {""}})),
	} {
		_, want := b.Apply(t.Context(), kv.PutOp("other", nil), op)
		require.Error(t, want)
		_, got := clientOf(db, unchanged).Apply(t.Context(), Identify(b), kv.PutOp("other", nil), op)
		require.EqualError(t, got, want.Error())
		for _, sentinel := range sentinels {
			require.Equal(t, errors.Is(want, sentinel), errors.Is(got, sentinel), "%v is %v", want, sentinel)
		}
		wantKey, _ := errors.AsType[*kv.KeyError](want)
		gotKey, _ := errors.AsType[*kv.KeyError](got)
		require.Equal(t, wantKey, gotKey)
		if e, ok := errors.AsType[*kv.RevisionError](want); ok {
			same, _ := errors.AsType[*kv.RevisionError](got)
			require.EqualExportedValues(t, e, same)
		}
	}
}

func TestRevertKeepsTheDeadline(t *testing.T) {
	db, b := newBucket(t)
	_, err := b.PutString(t.Context(), "token", "good", kv.KeyTTL(time.Hour+time.Nanosecond))
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "token", "bad")
	require.NoError(t, err)
	changes, err := b.ChangesSince(t.Context(), ">", 1)
	require.NoError(t, err)
	_, err = clientOf(db, unchanged).Apply(t.Context(), Identify(b), changes[0].Revert())
	require.NoError(t, err)
	e, err := b.Get(t.Context(), "token")
	require.NoError(t, err)
	require.Equal(t, changes[0].Before.Expires, e.Expires)
}

// A client relies on this when it reports that an interrupted call has written nothing.
func TestIncompleteStreamWritesNothing(t *testing.T) {
	db, b := newBucket(t)
	var export bytes.Buffer
	require.NoError(t, b.Export(t.Context(), &export))
	for _, missing := range []int{1, 2, 10, 30, 100} {
		c := clientOf(db, func(stream []byte) []byte { return stream[:len(stream)-missing] })
		_, err := c.Apply(t.Context(), Identify(b), kv.PutOp("a", nil), kv.PutOp("b", nil))
		require.Error(t, err)
		_, err = c.Import(t.Context(), "Copy", bytes.NewReader(export.Bytes()))
		require.Error(t, err)
	}
	statuses, err := db.Buckets(t.Context())
	require.NoError(t, err)
	require.Len(t, statuses, 1)
	require.Zero(t, statuses[0].Newest)
}

func TestImportReportsItsReader(t *testing.T) {
	db := kv.New()
	failing := func() io.Reader {
		return io.MultiReader(strings.NewReader("{"), iotest.ErrReader(errors.New("broken pipe")))
	}
	_, want := db.Import(t.Context(), failing())
	_, got := clientOf(db, unchanged).Import(t.Context(), "", failing())
	require.EqualError(t, got, want.Error())
}

func TestUnknownRequests(t *testing.T) {
	db, _ := newBucket(t)
	c := clientOf(db, unchanged)
	_, err := c.call(t.Context(), request{Method: "Rename"}, nil)
	require.ErrorIs(t, err, errors.ErrUnsupported)
	require.ErrorContains(t, err, "Rename")
	_, err = c.call(t.Context(), request{Method: methodApply, Bucket: "B", Ops: 1}, func(out encoder) error {
		return out.Encode(seam.Op{Kind: 200, Key: "a"})
	})
	require.ErrorIs(t, err, kv.ErrInvalidOption)
}

func TestUpdateKeepsConcurrentChanges(t *testing.T) {
	db := kv.New()
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", Metadata: map[string]string{"a": "1", "b": "1", "c": "1"}})
	require.NoError(t, err)
	base, edited, concurrent := b.Config(), b.Config(), b.Config()
	concurrent.Description = "new"
	concurrent.Metadata = map[string]string{"a": "2", "b": "1", "c": "1", "d": "2"}
	_, err = db.UpdateBucket(t.Context(), concurrent)
	require.NoError(t, err)

	edited.History = 7
	edited.Metadata = map[string]string{"a": "1", "b": "3", "e": ""}
	require.NoError(t, clientOf(db, unchanged).UpdateBucket(t.Context(), base, edited))
	want := concurrent
	want.History = 7
	want.Metadata = map[string]string{"a": "2", "b": "3", "d": "2", "e": ""}
	require.Equal(t, want, b.Config())
}

func TestAnnouncedOperationsAllocateNothing(t *testing.T) {
	db, _ := newBucket(t)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r := request{Method: methodApply, Bucket: "B", Ops: math.MaxInt}
	_, err := clientOf(db, unchanged).call(t.Context(), r, func(out encoder) error { return out.Encode(&seam.Op{Key: "a"}) })
	runtime.ReadMemStats(&after)
	require.ErrorContains(t, err, "unexpected EOF")
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))
}
