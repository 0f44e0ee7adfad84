package ondemand_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// corruptValue writes a key in a run of its own, and flips a bit of its value.
func (x *tool) corruptValue(t *testing.T, key string) {
	value := []byte("the value of " + key)
	require.NoError(t, x.run(func(b *kv.Bucket) error {
		_, err := b.Put(t.Context(), key, value)
		return err
	}))
	for _, f := range x.segments() {
		data, err := x.disk.ReadFile(f.Name)
		require.NoError(t, err)
		if i := bytes.Index(data, value); i >= 0 {
			data[i] ^= 1
			require.NoError(t, x.disk.WriteFile(f.Name, data))
		}
	}
}

// Each program finds the corrupt segments again, and must still compact the others.
func TestShortRunsCompactBesideCorruptValues(t *testing.T) {
	x := newTool(t, 10)
	corrupt := []string{"a", "b", "c"}
	for _, key := range corrupt {
		x.corruptValue(t, key)
	}
	for i := range 70 { // a merge is then overdue, and goes before garbage
		require.NoError(t, x.write(fmt.Sprint("new.", i)))
	}
	for range 60 {
		require.NoError(t, x.run(func(b *kv.Bucket) error { return x.put(b, "report", 50_000) }))
	}
	require.Less(t, x.segmentBytes(), int64(toolSegmentSize))
	require.Less(t, len(x.segments()), 80)
	for _, key := range corrupt {
		require.ErrorIs(t, x.run(func(b *kv.Bucket) error {
			_, err := b.Get(t.Context(), key)
			return err
		}), kv.ErrCorrupt)
	}
}
