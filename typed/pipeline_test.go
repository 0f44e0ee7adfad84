package typed_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// The tests run in bubbles, which fail if a goroutine remains.

const manyKeys = 4000

type record[N any] struct {
	Name  N
	Bytes []byte
	Raw   json.RawMessage
}

// largeBucket returns an encrypted bucket with values of many sizes, markers, headers and invalid values.
func largeBucket(t *testing.T) *kv.Bucket {
	db, err := kv.Open(t.TempDir(), kv.SyncNever(), kv.Encrypt([]byte(strings.Repeat("0123456789abcdef", 2))))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b", History: 3})
	require.NoError(t, err)
	for i := range manyKeys + 500 {
		writeRecord(t, b, i)
	}
	return b
}

func writeRecord(t *testing.T, b *kv.Bucket, i int) {
	key, padding := fmt.Sprint("k", i%manyKeys), i%200
	if i%700 == 1 {
		padding = 100 * i // too large for a batch of the watcher, or also of the pipeline
	}
	data := fmt.Sprintf(`{"Name":"n%d","Bytes":"YQ==","Raw":[%[1]d],"Other":%q}`, i, strings.Repeat("x", padding))
	op := kv.PutOp(key, []byte(data))
	switch i % 23 {
	case 0:
		op = kv.DeleteOp(key)
	case 5:
		op = kv.PutOp(key, []byte(data[:i%9]))
	case 6:
		op = kv.PutOp(key, []byte(data), kv.Headers(map[string][]string{"Author": {"ann"}}))
	}
	_, err := b.Write(t.Context(), op)
	require.NoError(t, err)
}

// requireMatchesListing returns the number of rows.
func requireMatchesListing[T any](t *testing.T, b *typed.Bucket[T], m *typed.Map[T]) int {
	t.Helper()
	want := map[string]T{}
	for e, wantErr := range b.Entries(t.Context(), ">") {
		if wantErr == nil {
			want[e.Key] = e.Value
			continue
		}
		_, _, err := m.Get(t.Context(), e.Key)
		require.Equal(t, wantErr, err)
	}
	got, err := m.All(t.Context())
	require.ErrorIs(t, err, typed.ErrInvalidValue)
	require.Equal(t, want, maps.Collect(got))
	return len(want)
}

// An interrupted context is cancelled after a number of checks.
type interrupted struct {
	context.Context
	checks *int
}

func (c interrupted) Err() error {
	if *c.checks--; *c.checks < 0 {
		return context.Canceled
	}
	return nil
}

func TestLargeMapMatchesAListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := typed.New[record[string]](largeBucket(t))
		m := b.Map(">")
		requireMatchesListing(t, b, m)

		earlier, ok, err := m.LastGood(t.Context(), "k7") // its second value is invalid
		require.NoError(t, err)
		require.True(t, ok)
		require.Equal(t, "n7", earlier.Name)
	})
}

func TestCancelledStartLosesNoValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := typed.New[record[string]](largeBucket(t))
		m := b.Map(">")
		all := m.Index(func(r record[string], add func(bool, string)) { add(true, r.Name) }).In(true)
		for round := range 2 {
			_, err := all.Count(interrupted{t.Context(), new(1500)})
			require.ErrorIs(t, err, context.Canceled)
			for i := range 100 {
				writeRecord(t, b.Bucket, 2*manyKeys+37*i+round)
			}
		}
		n, err := all.Count(t.Context())
		require.ErrorIs(t, err, typed.ErrInvalidValue)
		require.Equal(t, requireMatchesListing(t, b, m), n)
	})
}

func TestRemovalFollowsTheValuesThatAreBeingDecoded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBoard(t)
		_, err := b.m.All(t.Context())
		require.NoError(t, err)
		for i := range manyKeys {
			b.put(fmt.Sprint("k", i), 0)
		}
		last := fmt.Sprint("k", manyKeys-1)
		b.delete(last)
		_, ok, err := b.m.Get(t.Context(), last)
		require.NoError(t, err)
		require.False(t, ok)
	})
}

// A fragileName retains its input, and panics for one name.
type fragileName struct{ text []byte }

func (n *fragileName) UnmarshalText(text []byte) error {
	if string(text) == "n3000" {
		panic("bad name")
	}
	n.text = text
	return nil
}

func TestPanicOfAnUnmarshalerReachesTheReaderOfALargeMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := typed.New[record[*fragileName]](largeBucket(t))
		m := b.Map(">")
		for range 2 {
			require.PanicsWithValue(t, "bad name", func() { _, _ = m.All(t.Context()) })
		}
		_, err := b.Delete(t.Context(), "k3000")
		require.NoError(t, err)
		requireMatchesListing(t, b, m)
	})
}

// The race detector reports concurrent calls, because calls is not synchronized.
func TestCodecOfALargeMapRunsOnceForEachValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		b := typed.With(largeBucket(t), typed.Codec[[]byte]{Decode: func(data []byte) ([]byte, error) {
			calls++
			return data, nil
		}})
		values, err := b.Map(">").All(t.Context())
		require.NoError(t, err)
		for key, value := range values {
			e, err := b.Bucket.Get(t.Context(), key)
			require.NoError(t, err)
			require.Equal(t, e.Value, value)
		}
		require.Len(t, maps.Collect(values), calls)
	})
}

func TestAPanicOfPackageJSONReachesTheReaderOfALargeMap(t *testing.T) {
	type inner struct{ A int }
	type record struct {
		*inner `json:"x"`
	}
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "records"})
	require.NoError(t, err)
	for i := range 2000 {
		_, err := b.PutString(t.Context(), fmt.Sprint(i), `{}`)
		require.NoError(t, err)
	}
	_, err = typed.New[record](b).Put(t.Context(), "last", record{&inner{1}})
	require.NoError(t, err)
	require.Panics(t, func() { _, _, _ = typed.New[record](b).Map(">").Get(t.Context(), "1") })
}
