package index

import (
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/store"
)

func TestWriteAddsToTheRevisionLogOfItsKey(t *testing.T) {
	x := newIndex(5)
	write(x, store.Put, "size", "color")

	c := x.NewChange()
	v := &Version{Key: "size", Op: store.Put, Revision: c.NextRevision()}
	hash := HashOf(v.Key)
	c.Add(v, c.Head(hash, v.Key), hash, nil)
	c.Finish()
	require.Equal(t, []uint64{1}, logOf(x, "size"), "a planned write is not visible")

	x.Apply(&c, Hooks{})
	require.Equal(t, []uint64{3, 1}, logOf(x, "size"))
	require.Equal(t, []uint64{2}, logOf(x, "color"))
	require.Same(t, v, x.Visible("size"))
	require.Same(t, v, x.At(3))
	require.Equal(t, []string{"color", "size"}, keysOf(snapshotOf(x), ValueTree))
}

func TestRevisionLogIsTrimmedToTheDepth(t *testing.T) {
	x := newIndex(2)
	write(x, store.Put, "color", "size", "color", "color")
	require.Equal(t, []uint64{4, 3}, logOf(x, "color"))
	require.Equal(t, []uint64{2}, logOf(x, "size"))
	require.Nil(t, x.At(1))

	write(x, store.Delete, "color")
	require.Equal(t, []uint64{5, 4}, logOf(x, "color"), "a marker counts towards the depth")
	require.Equal(t, Counts{Keys: 2, Markers: 1, Values: 3, Bytes: 3 * versionBytes}, x.Counts())
}

func TestPurgeLeavesOnlyItsMarker(t *testing.T) {
	x := newIndex(5)
	write(x, store.Put, "color", "color", "size")
	write(x, store.Purge, "color")
	require.Equal(t, []uint64{4}, logOf(x, "color"))
	require.Equal(t, []string{"size"}, keysOf(snapshotOf(x), ValueTree))
	require.Equal(t, []string{"color"}, keysOf(snapshotOf(x), MarkerTree))
}

func TestSnapshotRetainsWhatIsPurged(t *testing.T) {
	x := newIndex(5)
	write(x, store.Put, "color")
	s := snapshotOf(x)
	write(x, store.Put, "color")
	write(x, store.Purge, "color")
	require.Equal(t, []uint64{3}, logOf(x, "color"))
	require.EqualValues(t, 1, s.At(x.Newest("color"), x.Published()).Revision)
	require.Nil(t, x.At(2), "no snapshot sees it")

	x.Close(s)
	require.Nil(t, x.At(1))
}

func TestSmallerDepth(t *testing.T) {
	x := newIndex(3)
	write(x, store.Put, "a", "a", "a")
	x.SetDepth(1)
	require.Equal(t, []uint64{3, 2, 1}, logOf(x, "a"), "the key is not trimmed yet")

	c := x.NewChange()
	c.Trim(x.Newest("a"))
	apply(&c)
	x.SetDepth(1)
	require.Equal(t, 1, x.Counts().Values)
	require.False(t, x.HasHistory())
}

func TestRemovalIsReportedBeforeTheChangeIsPublished(t *testing.T) {
	x := newIndex(2)
	write(x, store.Put, "a", "a")
	c := x.NewChange()
	c.Remove(x.Newest("a"))
	plan(&c, store.Put, "b")
	c.Finish()

	token := x.RemovalToken()
	var removed []uint64
	removedKey := x.Apply(&c, Hooks{KeyRemoved: func(last *Version) {
		removed = append(removed, last.Revision)
		require.EqualValues(t, 2, x.Published())
		require.True(t, x.RemovedSince(x.RemovalToken()), "the removal is in progress")
	}})
	require.True(t, removedKey)
	require.Equal(t, []uint64{2}, removed)
	require.Empty(t, logOf(x, "a"))
	require.True(t, x.RemovedSince(token))
	require.False(t, x.RemovedSince(x.RemovalToken()))
}

func TestOlderVersionTakesThePlaceOfALostOne(t *testing.T) {
	x := newIndex(2)
	write(x, store.Put, "a")
	write(x, store.Delete, "a")
	c := x.NewChange()
	c.Follow(map[uint64]bool{2: true})
	c.Finish()

	reverted := 0
	removedKey := x.Apply(&c, Hooks{KeyReverted: func() { reverted++ }})
	require.False(t, removedKey)
	require.Equal(t, 1, reverted)
	require.Equal(t, []uint64{1}, logOf(x, "a"))
	require.NoError(t, x.check())
}

// versionBytes is Version.Bytes of all versions that plan adds.
const versionBytes = 10

// newIndex returns an empty index. Tests with one goroutine need not take its lock.
func newIndex(depth int) *Index {
	x := new(Index)
	x.Init(new(sync.Mutex))
	x.SetDepth(depth)
	return x
}

// plan adds a write of each key to a change.
func plan(c *Change, op store.Operation, keys ...string) {
	for _, key := range keys {
		v := &Version{Key: key, Op: op, Revision: c.NextRevision(), Size: uint32(versionBytes - len(key))}
		c.Add(v, c.Head(HashOf(key), key), HashOf(key), nil)
	}
}

func apply(c *Change) {
	c.Finish()
	c.index.Apply(c, Hooks{})
}

// write applies one change for each key.
func write(x *Index, op store.Operation, keys ...string) {
	for _, key := range keys {
		c := x.NewChange()
		plan(&c, op, key)
		apply(&c)
	}
}

// numbered returns n keys.
func numbered(n int) (keys []string) {
	for i := range n {
		keys = append(keys, strconv.Itoa(i))
	}
	return keys
}

func revisionsOf(versions []*Version) (revisions []uint64) {
	for _, v := range versions {
		revisions = append(revisions, v.Revision)
	}
	return revisions
}

// logOf returns the kept revisions of a key, newest first.
func logOf(x *Index, key string) []uint64 {
	return revisionsOf(x.History(nil, key, 0, func() {}, func(*Version) bool { return false }))
}

func snapshotOf(x *Index) *Snapshot {
	s := new(Snapshot)
	x.Open(s, nil)
	return s
}

func keysOf(s *Snapshot, trees Trees) (keys []string) {
	s.Walk(trees, &Range{Pattern: subject.All}, func(key string) bool {
		keys = append(keys, key)
		return true
	})
	return keys
}
