package rule

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

func TestTrimming(t *testing.T) {
	for name, c := range map[string]struct {
		depth, before int
		op            store.Operation
		trimmed       int
	}{
		"a new key":                {1, 0, store.Put, 0},
		"an overwrite":             {1, 1, store.Put, 1},
		"below the depth":          {3, 2, store.Put, 0},
		"at the depth":             {3, 3, store.Put, 1},
		"a marker counts":          {3, 3, store.Delete, 1},
		"a delete keeps history":   {3, 2, store.Delete, 0},
		"a purge keeps none":       {3, 2, store.Purge, 2},
		"a purge of a new key":     {3, 0, store.Purge, 0},
		"after the depth has sunk": {2, 5, store.Put, 4},
	} {
		require.Equal(t, c.trimmed, Trimmed(c.depth, c.op, c.before), name)
		require.Equal(t, c.before+1-c.trimmed, Kept(c.depth, c.op, c.before), name)
	}
	require.False(t, KeepsHistory(1))
	require.True(t, KeepsHistory(2))
	require.Equal(t, 64, Capacity(64))
	require.True(t, EndsHistory(store.Purge))
	require.False(t, EndsHistory(store.Delete))
}

func TestConditions(t *testing.T) {
	none, value, marker := Revision{}, Revision{7, store.Put}, Revision{7, store.Delete}
	for name, c := range map[string]struct {
		condition Condition
		wanted    uint64
		found     Revision
		holds     bool
	}{
		"put":                          {Always, 0, value, true},
		"create a new key":             {IfAbsent, 0, none, true},
		"create a deleted key":         {IfAbsent, 0, marker, true},
		"create an existing key":       {IfAbsent, 0, value, false},
		"update":                       {IfNewest, 7, value, true},
		"update a marker":              {IfNewest, 7, marker, true},
		"update a new key":             {IfNewest, 0, none, true},
		"update 0 is not create":       {IfNewest, 0, marker, false},
		"stale update":                 {IfNewest, 6, value, false},
		"revert":                       {IfKept, 7, value, true},
		"revert to a marker":           {IfKept, 7, marker, false},
		"revert to a trimmed revision": {IfKept, 6, value, false},
	} {
		require.Equal(t, c.holds, c.condition.Holds(c.wanted, c.found), name)
	}
}
