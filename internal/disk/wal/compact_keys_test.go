package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/filelog"
	"github.com/revkv/kv/store"
)

// The shred of "k" has ended with revision 4. Before its pass, the key is purged and written again.
func TestPassOfAShredBlanksOnlyWhatTheShredHasRemoved(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, _ *testDisk) {
		require.NoError(t, commit(l, []store.Record{
			{Revision: 1, Created: 1, Operation: store.Purge, Key: "other"},
			{Revision: 2, Created: 2, Operation: store.Put, Key: "other"},
			{Revision: 3, Created: 3, Operation: store.Put, Key: "k"},
			{Revision: 4, Created: 4, Operation: store.Purge, Key: "k"},
			{Revision: 5, Created: 5, Operation: store.Purge, Key: "k"},
			{Revision: 6, Created: 6, Operation: store.Put, Key: "k"},
		}, 1, 3, 4, 5))
		require.NoError(t, l.SealForKeys())

		require.NoError(t, l.CompactKeys(t.Context(), &filelog.Keys{Match: func(key string) bool { return key == "k" }, ShreddedUpTo: 4}))

		index, err := l.set.sealed[0].readIndex()
		require.NoError(t, err)
		keys := map[uint64]string{}
		_, err = index.Each(func(e *format.Entry) error {
			keys[e.Revision] = e.Key
			return nil
		})
		require.NoError(t, err)
		blank := format.BlankRecord(0, 0).Key
		require.Equal(t, map[uint64]string{1: "other", 2: "other", 3: blank, 4: blank, 6: "k"}, keys)
		require.Equal(t, format.Purges{{Key: format.HashKey("k"), Created: 5}}, l.Manifest().Purges)
	})
}
