package share

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

type headers = map[string][]string

// checkedClient returns a client of a holder with a check.
func checkedClient(db *kv.DB, check Check) Client {
	holder := holderOf(db)
	return Client{Exchange: func(ctx context.Context, send func(io.Writer) error) ([]byte, error) {
		var stream bytes.Buffer
		if err := send(&stream); err != nil {
			return nil, err
		}
		return holder.ExecuteWith(ctx, &stream, check), nil
	}}
}

// recording returns a check that accepts everything, and appends it to seen.
func recording(seen *[]kv.Entry) Check {
	return func(_ context.Context, e kv.Entry) (headers, error) {
		e.Value = bytes.Clone(e.Value)
		*seen = append(*seen, e)
		return headers{"Author": {"holder"}}, nil
	}
}

// rejectBad rejects the value "bad" with an error on which clients act.
func rejectBad(_ context.Context, e kv.Entry) (headers, error) {
	if string(e.Value) == "bad" {
		return nil, kv.ErrKeyExists
	}
	return nil, nil
}

func requireEmpty(t *testing.T, b *kv.Bucket) {
	t.Helper()
	status, err := b.Status(t.Context())
	require.NoError(t, err)
	require.Zero(t, status.Newest)
}

// exportOf returns the export of a bucket B after some writes.
func exportOf(t *testing.T, ops ...kv.Op) string {
	t.Helper()
	_, b := newBucket(t)
	_, err := b.Apply(t.Context(), ops...)
	require.NoError(t, err)
	var export strings.Builder
	require.NoError(t, b.Export(t.Context(), &export))
	return export.String()
}

func putOp(key, value string, opts ...kv.PutOption) kv.Op {
	return kv.PutOp(key, []byte(value), opts...)
}

func TestCheckReceivesEachWrite(t *testing.T) {
	db, b := newBucket(t)
	var seen []kv.Entry
	given := headers{"Ticket": {"7"}}
	_, err := checkedClient(db, recording(&seen)).Apply(t.Context(), Identify(b),
		kv.CreateOp("a", []byte("1")), kv.UpdateOp("a", []byte("2"), 1), putOp("b", "3", kv.Headers(given)),
		kv.DeleteOp("a"), kv.PurgeOp("b"))
	require.NoError(t, err)
	require.Equal(t, []kv.Entry{
		{Bucket: "B", Key: "a", Operation: kv.Put, Value: []byte("1")},
		{Bucket: "B", Key: "a", Operation: kv.Put, Value: []byte("2")},
		{Bucket: "B", Key: "b", Operation: kv.Put, Value: []byte("3"), Headers: given},
		{Bucket: "B", Key: "a", Operation: kv.Delete},
		{Bucket: "B", Key: "b", Operation: kv.Purge},
	}, seen)
}

func TestCheckAddsAndReplacesHeaders(t *testing.T) {
	db, b := newBucket(t)
	c := checkedClient(db, recording(new([]kv.Entry)))
	var replaced []string
	c.Replaced = func(name string) { replaced = append(replaced, name) }

	_, err := c.Apply(t.Context(), Identify(b), putOp("a", "1", kv.Headers(headers{"Ticket": {"7"}}), kv.KeyTTL(time.Hour)))
	require.NoError(t, err)
	require.Empty(t, replaced)
	_, err = c.Apply(t.Context(), Identify(b), putOp("a", "2", kv.Headers(headers{"Author": {"ann"}})), kv.DeleteOp("a"))
	require.NoError(t, err)
	require.Equal(t, []string{"Author"}, replaced)

	history, err := b.History(t.Context(), "a")
	require.NoError(t, err)
	require.Len(t, history, 3)
	require.Equal(t, headers{"Author": {"holder"}, "Ticket": {"7"}}, history[0].Headers)
	require.Equal(t, time.Hour, history[0].Expires.Sub(history[0].Created))
	require.Equal(t, headers{"Author": {"holder"}}, history[1].Headers)
	require.Equal(t, headers{"Author": {"holder"}}, history[2].Headers)
}

func TestRejectionWritesNothingOfItsBatch(t *testing.T) {
	db, b := newBucket(t)
	_, err := checkedClient(db, rejectBad).Apply(t.Context(), Identify(b), putOp("a", "good"), putOp("b", "bad"), putOp("c", "good"))
	require.ErrorIs(t, err, ErrRejected)
	require.ErrorContains(t, err, `key "b": `+kv.ErrKeyExists.Error())
	require.NotErrorIs(t, err, kv.ErrKeyExists, "a load would skip the key")
	requireEmpty(t, b)
}

func TestPanicOfACheckIsARejection(t *testing.T) {
	db, b := newBucket(t)
	c := checkedClient(db, func(context.Context, kv.Entry) (headers, error) { panic("a bug") })
	_, err := c.Apply(t.Context(), Identify(b), putOp("a", "1"))
	require.ErrorIs(t, err, ErrRejected)
	require.ErrorContains(t, err, "panicked: a bug")
	requireEmpty(t, b)
}

func TestInterruptedCheckIsNoRejection(t *testing.T) {
	db, b := newBucket(t)
	for name, call := range map[string]func(context.Context, Client) (any, error){
		"apply": func(ctx context.Context, c Client) (any, error) { return c.Apply(ctx, Identify(b), putOp("a", "1")) },
		"import": func(ctx context.Context, c Client) (any, error) {
			return c.Import(ctx, "Copy", strings.NewReader(exportOf(t, putOp("a", "1"))))
		},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		_, err := call(ctx, checkedClient(db, func(ctx context.Context, _ kv.Entry) (headers, error) {
			cancel(errors.New("the holder stops"))
			return nil, ctx.Err()
		}))
		require.EqualError(t, err, "the holder stops", name)
	}
	requireEmpty(t, b)
}

// A revert has no value until its commit.
func TestWriteThatCannotBeCheckedIsUnsupported(t *testing.T) {
	db, b := newBucket(t)
	revision, err := b.PutString(t.Context(), "a", "bad")
	require.NoError(t, err)
	_, err = checkedClient(db, rejectBad).Apply(t.Context(), Identify(b), kv.RevertOp("a", revision))
	require.ErrorIs(t, err, errors.ErrUnsupported)
}

func TestCheckReceivesTheValuesOfAnImport(t *testing.T) {
	given := headers{"Author": {"ann"}}
	export := exportOf(t, putOp("a", "1", kv.Headers(given)), kv.DeleteOp("a"), putOp("b", "2"))
	for as, name := range map[string]string{"": "B", "Copy": "Copy"} {
		db := kv.New()
		var seen []kv.Entry
		_, err := checkedClient(db, recording(&seen)).Import(t.Context(), as, strings.NewReader(export))
		require.NoError(t, err)
		require.Equal(t, []kv.Entry{
			{Bucket: name, Key: "a", Operation: kv.Put, Revision: 1, Value: []byte("1"), Headers: given},
			{Bucket: name, Key: "b", Operation: kv.Put, Revision: 3, Value: []byte("2")},
		}, seen)

		b, err := db.Bucket(t.Context(), name)
		require.NoError(t, err)
		e, err := b.GetRevision(t.Context(), "a", 1)
		require.NoError(t, err)
		require.Equal(t, given, e.Headers, "an import keeps its history as it is")
	}
}

func TestOnlyNewestRevisionsRejectAnImport(t *testing.T) {
	for name, test := range map[string]struct {
		ops  []kv.Op
		line int // of the rejected revision, or 0
	}{
		"corrected":    {ops: []kv.Op{putOp("a", "bad"), putOp("a", "good")}},
		"deleted":      {ops: []kv.Op{putOp("a", "bad"), kv.DeleteOp("a")}},
		"newest":       {ops: []kv.Op{putOp("a", "good"), putOp("a", "bad"), putOp("b", "good")}, line: 3},
		"first of all": {ops: []kv.Op{putOp("c", "bad"), putOp("b", "bad"), putOp("a", "bad"), putOp("c", "bad")}, line: 3},
	} {
		t.Run(name, func(t *testing.T) {
			db := kv.New()
			_, err := checkedClient(db, rejectBad).Import(t.Context(), "", strings.NewReader(exportOf(t, test.ops...)))
			_, lookupErr := db.Bucket(t.Context(), "B")
			if test.line == 0 {
				require.NoError(t, err)
				require.NoError(t, lookupErr)
				return
			}
			var rejection *kv.ImportError
			require.ErrorAs(t, err, &rejection)
			require.Equal(t, test.line, rejection.Line)
			require.Contains(t, rejection.Reason, ErrRejected.Error())
			require.ErrorIs(t, lookupErr, kv.ErrBucketNotFound)
		})
	}
}

func TestCheckKeepsTheErrorsOfAnInvalidExport(t *testing.T) {
	lines := strings.SplitAfter(exportOf(t, putOp("a", "1"), putOp("b", "2")), "\n")
	for name, export := range map[string]string{
		"invalid header": "{\n",
		"invalid line":   lines[0] + lines[1] + "{\n",
		"no trailer":     lines[0] + lines[1],
	} {
		_, want := kv.New().Import(t.Context(), strings.NewReader(export))
		require.Error(t, want, name)
		_, got := checkedClient(kv.New(), rejectBad).Import(t.Context(), "", strings.NewReader(export))
		require.EqualError(t, got, want.Error(), name)
	}
}
