package index

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
)

// load loads versions, and returns those that the loader has left out.
func load(x *Index, versions ...*Version) (rest []*Version) {
	l := x.NewLoader(0, 0, anyKey)
	for _, v := range versions {
		l.Add(v)
	}
	return finish(l)
}

func anyKey(string, store.Operation, uint64) error { return nil }

// finish ends a load that rejects no key.
func finish(l *Loader) []*Version {
	rest, err := l.Finish()
	if err != nil {
		panic(err)
	}
	return slices.Collect(rest)
}

// stored returns versions with the revisions from 1 on. A key after "-" is deleted, and one after "!" purged.
func stored(keys ...string) (versions []*Version) {
	for i, key := range keys {
		v := &Version{Key: strings.TrimLeft(key, "-!"), Op: store.Put, Revision: uint64(i + 1), Since: SinceOfLoaded}
		switch key[0] {
		case '-':
			v.Op = store.Delete
		case '!':
			v.Op = store.Purge
		}
		versions = append(versions, v)
	}
	return versions
}

func TestLoadLeavesOutWhatTrimsAKeyAndWhatFollows(t *testing.T) {
	for _, from := range []int{0, 100} {
		x := newPackingIndex(2, policy{from: from, batch: 1})
		rest := load(x, stored("a", "b", "!c", "-a", "!b", "a", "b", "c")...)
		require.Equal(t, []uint64{5, 6, 7}, revisionsOf(rest))
		require.Equal(t, []uint64{4, 1}, logOf(x, "a"))
		require.Equal(t, []uint64{2}, logOf(x, "b"))
		require.Equal(t, []uint64{8, 3}, logOf(x, "c"))
		require.Equal(t, from == 0, len(packedKeys(x)) == 3)
		require.NoError(t, x.check())
	}
}

func TestLoadPacksWhatAWriteWouldPack(t *testing.T) {
	x := newPackingIndex(64, atOncePolicy)
	versions := stored(slices.Concat(
		slices.Repeat([]string{"short", "long"}, maxPacked), []string{"long", "held", "held"})...)
	held := versions[len(versions)-2]
	held.Size = 5
	held.Hold([]byte("value"))
	require.Empty(t, load(x, versions...))

	require.Equal(t, []string{"short"}, packedKeys(x))
	require.Len(t, logOf(x, "long"), maxPacked+1)
	require.Equal(t, "value", x.Newest("held").Older().HeldValue())
	require.False(t, x.Newest("held").HoldsValue())
	require.NoError(t, x.check())
}

func TestLoadJoinsHistoriesConcurrently(t *testing.T) {
	keys := numbered(2 * keysPerHelper)
	versions := stored(slices.Concat(keys, keys[1:])...)
	versions[len(keys)].Op = store.Delete
	x := newPackingIndex(2, usualPolicy)
	require.Empty(t, load(x, versions...))

	require.Len(t, packedKeys(x), len(keys))
	require.Equal(t, []uint64{uint64(len(keys)) + 1, 2}, logOf(x, keys[1]))
	require.Equal(t, 1, x.Counts().Markers)
	require.NoError(t, x.check())
}

// A listing of an empty range opens its snapshot without loading a key.
func TestSnapshotFromBeforeALoadHidesNoKeyFromLaterOnes(t *testing.T) {
	x := newPackingIndex(1, usualPolicy)
	before := snapshotOf(x)
	load(x, stored("a", "b")...)
	after := snapshotOf(x)
	require.Empty(t, keysOf(before, ValueTree))
	require.Equal(t, []string{"a", "b"}, keysOf(after, ValueTree))
}

func TestLoadFreesTheRoomThatItHasNotNeeded(t *testing.T) {
	x := newPackingIndex(1, atOncePolicy)
	l := x.NewLoader(testsize.Scale(100_000, 10_000_000, 10_000_000), 60, anyKey)
	l.Add(stored("a")[0])
	require.Empty(t, finish(l))
	require.Less(t, len(arenaBytes(x)), 1000)
	require.Equal(t, []uint64{1}, logOf(x, "a"))
}

func TestLoadLeavesOutWhatFitsNoArena(t *testing.T) {
	x, versions := newPackingIndex(5, atOncePolicy), stored("a", "a", "a")
	l := x.NewLoader(0, 0, anyKey)
	l.Add(versions[0])
	shard := l.shards[shardNumber(HashOf("a"))]
	shard.end += maxArena // as if it had so many records
	l.Add(versions[1])
	l.Add(versions[2])
	shard.end -= maxArena
	require.Equal(t, []uint64{2, 3}, revisionsOf(finish(l)))
	require.Equal(t, []uint64{1}, logOf(x, "a"))
	require.NoError(t, x.check())
}

func TestLoadChecksTheKeyOfAVersionThatFitsNoArena(t *testing.T) {
	errInvalid := errors.New("invalid key")
	l := newPackingIndex(1, atOncePolicy).NewLoader(0, 0, func(string, store.Operation, uint64) error { return errInvalid })
	full := &stagedShard{arena: newArena(nil, 0)}
	full.end += maxArena + 1 // as if it had so many records
	l.shards[shardNumber(HashOf("a"))] = full
	l.Add(stored("a")[0])
	_, err := l.Finish()
	require.ErrorIs(t, err, errInvalid)
}

func TestLoadChecksEachKeyWithEachOfItsFlags(t *testing.T) {
	errNotForeign := errors.New("only a foreign key can be b")
	check := func(key string, flags store.Operation, _ uint64) error {
		if key == "b" && flags&store.ForeignKey == 0 {
			return errNotForeign
		}
		return nil
	}
	for unflagged := range 4 { // the depth leaves out the last
		x := newPackingIndex(3, atOncePolicy)
		l := x.NewLoader(0, 0, check)
		for i, v := range stored("b", "b", "b", "b", "a") {
			if i != unflagged {
				v.Flags = store.ForeignKey
			}
			l.Add(v)
		}
		_, err := l.Finish()
		require.ErrorIs(t, err, errNotForeign)
		require.Zero(t, x.Counts())
		require.Nil(t, x.Newest("a"))
		require.NoError(t, x.check())
	}
}

func TestLoadLeavesNoKeyInTheArenaOfAnotherShard(t *testing.T) {
	var keys []string
	for _, key := range numbered(2000) {
		keys = append(keys, "<"+key+">")
	}
	x := newPackingIndex(3, atOncePolicy)
	require.Empty(t, load(x, stored(slices.Concat(keys, keys, keys)...)...))
	require.Equal(t, uint64(SinceOfLoaded), x.Newest(keys[0]).Since)
	arenas := string(arenaBytes(x))
	for _, key := range keys {
		require.Equal(t, 1, strings.Count(arenas, key), key)
	}
}
