package jsonl

import (
	"bytes"
	"io"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/store"
)

func TestUnencodedIsReadLikeText(t *testing.T) {
	withHeaders := func(value string) []byte { return []byte(header.Encode(map[string][]string{"A": {"1"}}) + value) }
	for name, c := range map[string]struct {
		change func(*store.Record)
		valid  int // the first version that accepts it, or 0
	}{
		"put":                 {func(*store.Record) {}, 1},
		"binary value":        {func(r *store.Record) { r.Value = []byte{0xff, 0} }, 1},
		"empty value":         {func(r *store.Record) { r.Value = []byte{} }, 1},
		"deadline":            {func(r *store.Record) { r.Deadline = 100 }, 1},
		"delete":              {func(r *store.Record) { r.Operation, r.Value = store.Delete, nil }, 1},
		"purge":               {func(r *store.Record) { r.Operation, r.Value = store.Purge, nil }, 1},
		"foreign key":         {func(r *store.Record) { r.Key = "a:b" }, 2},
		"headers":             {func(r *store.Record) { r.Operation, r.Value = store.Put|store.HasHeaders, withHeaders("v") }, 2},
		"marker with headers": {func(r *store.Record) { r.Operation, r.Value = store.Delete|store.HasHeaders, withHeaders("") }, 2},
		"invalid key":         {func(r *store.Record) { r.Key = "a..b" }, 0},
		"large value":         {func(r *store.Record) { r.Value = make([]byte, maxValue+1) }, 0},
		"negative deadline":   {func(r *store.Record) { r.Deadline = -1 }, 0},
		"end of time":         {func(r *store.Record) { r.Created = math.MaxInt64 }, 0},
		"repeated revision":   {func(r *store.Record) { r.Revision = 1 }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			records := []store.Record{
				{Revision: 1, Operation: store.Put, Key: "k", Value: []byte("v"), Created: 10},
				{Revision: 2, Operation: store.Put, Key: "k", Value: []byte("w"), Created: 20},
			}
			c.change(&records[1])
			for v := 1; v <= version; v++ {
				writeHeader := func(w *Writer) error { return w.Header(config{Bucket: "B"}, 9, v > 1) }
				var text bytes.Buffer
				w := NewWriter(&text)
				require.NoError(t, writeHeader(w))
				for _, r := range records {
					require.NoError(t, w.Record(r))
				}
				require.NoError(t, w.Close())
				want, wantErr := recordsOf(t, NewReader(&text, maxValue))
				require.Equal(t, c.valid > 0 && v >= c.valid, wantErr == io.EOF, "version %d: %v", v, wantErr)

				rest := records
				export, err := NewUnencoded(writeHeader, func() (r store.Record, err error) {
					if len(rest) == 0 {
						return r, io.EOF
					}
					r, rest = rest[0], rest[1:]
					return r, nil
				})
				require.NoError(t, err)
				in := NewReader(export, maxValue)
				in.TakeRecords(export)
				got, gotErr := recordsOf(t, in)
				require.Equal(t, wantErr, gotErr)
				require.Equal(t, want, got)
			}
		})
	}
}

// recordsOf reads an export up to its first error, which is io.EOF if it is valid.
func recordsOf(t *testing.T, in *Reader) (records []store.Record, _ error) {
	_, err := in.Header(&config{})
	require.NoError(t, err)
	for {
		r, err := in.Next()
		if err != nil {
			return records, err
		}
		records = append(records, r)
	}
}
