package timeline

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

func TestMemoryIsBounded(t *testing.T) {
	s := new(Slot)
	Start(t, s, "", func() {})
	kept := find(s, "")
	for _, value := range []string{"small", strings.Repeat("x", maxPastBytes/3)} {
		for i := range 3 * maxChanges {
			key := strconv.Itoa(i)
			Add(s, Event{Op: store.Put, Bucket: "b", Key: key}, value)
			Remember(s, Change{Bucket: "b", Key: key, Revision: 2, Old: Value{Revision: 1, Bytes: value}})
			require.LessOrEqual(t, len(kept.lines), 2*maxLines)
			require.LessOrEqual(t, len(kept.past.changes), maxChanges)
			require.LessOrEqual(t, kept.past.bytes, maxPastBytes)
		}
	}
	require.Len(t, kept.past.changes, 3)
}

func TestRecordingStopsWithTheLastTest(t *testing.T) {
	s := new(Slot)
	t.Run("outer", func(t *testing.T) {
		Start(t, s, "", func() {})
		t.Run("inner", func(t *testing.T) { Start(t, s, "", func() {}) })
		require.True(t, Covers(s, "b"))
	})
	require.False(t, Covers(s, "b"))
}
