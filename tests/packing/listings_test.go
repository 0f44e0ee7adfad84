package packing

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// These listings reuse the memory of their copies. A bucket in memory does not pack, and is the model.
func TestListingsOfPackedHistories(t *testing.T) {
	const keys, rounds = 12_000, 3
	_, packed := open(t, t.TempDir(), kv.Config{History: rounds + 1})
	for range rounds {
		put(t, packed, 0, keys)
	}
	for i := 0; i < keys; i += 7 {
		_, err := packed.Delete(t.Context(), key(i))
		require.NoError(t, err)
	}
	var export bytes.Buffer
	require.NoError(t, packed.Export(t.Context(), &export))
	model, err := kv.New().Import(t.Context(), &export)
	require.NoError(t, err)

	for name, list := range map[string]func(*kv.Bucket, func(kv.Entry)){
		"EntriesAt": func(b *kv.Bucket, each func(kv.Entry)) {
			for e, err := range b.EntriesAt(t.Context(), ">", keys+keys/2) {
				require.NoError(t, err)
				each(e)
			}
		},
		"ChangesSince": func(b *kv.Bucket, each func(kv.Entry)) {
			changes, err := b.ChangesSince(t.Context(), ">", keys+keys/2)
			require.NoError(t, err)
			for _, c := range changes {
				each(c.Before)
				each(c.Now)
			}
		},
		"Watch": func(b *kv.Bucket, each func(kv.Entry)) {
			w, err := b.Watch(t.Context(), ">", kv.IncludeHistory())
			require.NoError(t, err)
			defer w.Stop()
			for e, _, err := w.Poll(); !e.CaughtUp; e, _, err = w.Poll() {
				require.NoError(t, err)
				each(e.Entry)
			}
		},
	} {
		describe := func(b *kv.Bucket) (lines []string) {
			var entries []kv.Entry // they must outlast the copies
			list(b, func(e kv.Entry) { entries = append(entries, e) })
			for _, e := range entries {
				lines = append(lines, fmt.Sprint(e.Key, e.Revision, e.Operation, e.Delta, e.Created.UnixNano()))
			}
			return lines
		}
		assert.Equal(t, describe(model), describe(packed), name)
	}
}

func TestExportAllocatesNoCopies(t *testing.T) {
	_, b := open(t, t.TempDir(), kv.Config{History: 2})
	put(t, b, 0, many)
	put(t, b, 0, many)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	require.NoError(t, b.Export(t.Context(), io.Discard))
	runtime.ReadMemStats(&after)
	const copySize = 96
	assert.Less(t, int(after.TotalAlloc-before.TotalAlloc)/(2*many), copySize)
}
