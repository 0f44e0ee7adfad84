package index

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

func valuesOf(s *Snapshot) *logTree {
	t := s.acquireTree(valueTree)
	defer t.release()
	return logsOf(t.tree)
}

// An overwrite changes no tree, whatever its TTL.
func TestOverwriteChangesNoTree(t *testing.T) {
	x := newIndex(1)
	write(x, store.Put, "a")
	before := valuesOf(snapshotOf(x))
	c := x.NewChange()
	plan(&c, store.Put, "a")
	c.Added[0].Deadline = 1
	apply(&c)
	write(x, store.Put, "a")
	require.Same(t, before, valuesOf(snapshotOf(x)))
}

// A listing walks only keys with a value, however many were deleted. An older snapshot has them all.
func TestListingsSkipWhatIsGone(t *testing.T) {
	x := newIndex(1)
	write(x, store.Put, "last")
	for round := range 5 {
		for i := range 1000 {
			write(x, store.Put, fmt.Sprint(i))
		}
		old := snapshotOf(x)
		for i := range 1000 {
			write(x, store.Delete, fmt.Sprint(i))
		}
		s := snapshotOf(x)
		require.Equal(t, 1, valuesOf(s).Len())
		x.Close(s)
		require.Equal(t, 1001, valuesOf(old).Len(), "round %d", round)
		x.Close(old)
	}
	require.LessOrEqual(t, len(x.ordered[valueTree].changes), 2000)
	require.NoError(t, x.check())
}

// The expected number of moves is 7.5 in each order, and 100 has a chance of less than 1e-70.
func TestClosingSnapshotsMovesVersionsRarely(t *testing.T) {
	for name, order := range map[string]func([]*Snapshot){
		"oldest first": func([]*Snapshot) {},
		"newest first": slices.Reverse[[]*Snapshot],
		"random": func(s []*Snapshot) {
			rand.New(rand.NewPCG(1, 2)).Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] })
		},
	} {
		x := newIndex(1)
		write(x, store.Put, "a")
		for range 1000 {
			snapshotOf(x)
		}
		write(x, store.Put, "a")
		open := x.snapshots.all()
		order(open)
		moves := 0
		for _, s := range open {
			require.EqualValues(t, 1, s.At(x.Newest("a"), s.revision).Revision, name)
			moves += len(s.retained)
			x.Close(s)
		}
		require.Less(t, moves, 100, name)
		require.Nil(t, x.At(1), name)
	}
}

// Close releases the lock between batches. Here onClose stands for the call that gets it then.
func TestClearWhileSnapshotCloses(t *testing.T) {
	x, s := newIndex(1), new(Snapshot)
	write(x, store.Put, "a")
	x.Open(s, x.Clear)
	write(x, store.Put, "a")
	require.NotPanics(t, func() { x.Close(s) })
}

// The revisions that the snapshot retains stand for other versions afterwards.
func TestReplaceWhileSnapshotCloses(t *testing.T) {
	x, restored, s := newIndex(1), newIndex(1), new(Snapshot)
	write(restored, store.Put, "b")
	write(x, store.Put, "a")
	x.Open(s, func() { x.Replace(restored, func(uint64) {}) })
	write(x, store.Put, "a")
	x.Close(s)
	require.NotNil(t, x.At(1))
	require.Equal(t, 1, x.CountAfter(0))
}

func TestCloseAfterClearAndUnload(t *testing.T) {
	x := newIndex(1)
	write(x, store.Put, "a")
	s := snapshotOf(x)
	write(x, store.Put, "a")
	x.Clear()
	x.Unload()
	require.NotPanics(t, func() { x.Close(s) })
}
