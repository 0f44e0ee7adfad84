package index

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
)

// TestRandomChanges applies random changes while snapshots are opened and closed, also between the
// planning and Apply. It compares the index and each snapshot with a list, and checks all links.
// Every other run packs all logs, so that the list has outdated copies.
func TestRandomChanges(t *testing.T) {
	for seed := range testsize.Pick[uint64](40, 1000) {
		m := &model{Rand: rand.New(rand.NewPCG(seed, 0)), index: newIndex(1 + int(seed/2%4))}
		if seed%2 == 1 {
			m.index.policy = &atOncePolicy
		}
		c := m.index.NewChange() // is reused, as in the engine
		for range 100 {
			before := slices.Clone(m.kept)
			m.planChange(t, &c)
			m.checkPlan(t, &c)
			c.Finish()
			m.openOrCloseSnapshot(t, before)
			m.index.Apply(&c, Hooks{})
			c.Reset()
			require.False(t, c.Removes)

			require.NoError(t, m.index.check(), "seed %d", seed)
			for _, key := range modelKeys {
				require.Equal(t, revisionsOf(m.historyOf(key)), logOf(m.index, key), "seed %d", seed)
			}
			m.checkHeldVersions(t)
		}
	}
}

var modelKeys = []string{"a", "b", "c", "d"}

// A model is an index, with the versions that it and its snapshots must have.
type model struct {
	*rand.Rand
	index     *Index
	kept      []*Version // in revision order
	held      []*Version // that were kept at some time
	snapshots []modelSnapshot
}

type modelSnapshot struct {
	*Snapshot
	want []*Version
}

// historyOf returns the versions of a key, newest first.
func (m *model) historyOf(key string) (history []*Version) {
	for _, v := range slices.Backward(m.kept) {
		if v.Key == key {
			history = append(history, v)
		}
	}
	return history
}

func (m *model) forget(versions ...*Version) {
	m.kept = slices.DeleteFunc(m.kept, func(v *Version) bool { return slices.Contains(versions, v) })
}

func (m *model) randomKey() string { return modelKeys[m.IntN(len(modelKeys))] }

// planChange plans a random change, and applies it to the list.
func (m *model) planChange(t *testing.T, c *Change) {
	history := m.historyOf(m.randomKey())
	switch n := m.IntN(10); {
	case n == 0 && len(history) > 0:
		removed := history[m.IntN(len(history)):]
		c.Remove(removed[0])
		m.forget(removed...)
	case n == 1 && len(history) > 1:
		older := history[1+m.IntN(len(history)-1)]
		c.Drop(older)
		m.forget(older)
	case n == 2:
		m.planDepth(c, 1+m.IntN(4))
	case n == 3: // a large change finds its keys in a map
		for range 2 * fewAdditions {
			m.planWrite(t, c)
		}
	default:
		for range 1 + m.IntN(3) {
			m.planWrite(t, c)
		}
	}
}

// checkHeldVersions checks what versions say that a reader has found at any earlier time.
func (m *model) checkHeldVersions(t *testing.T) {
	if len(m.kept) > 0 {
		v := m.kept[m.IntN(len(m.kept))]
		s := snapshotOf(m.index)
		batch, _ := s.NextBatch(make([]*Version, 1), nil, v.Revision-1, Selection{})
		m.index.Close(s)
		m.held = append(m.held, v, m.index.At(v.Revision), batch[0])
	}
	for _, v := range m.held[max(len(m.held)-20, 0):] {
		isKept := slices.ContainsFunc(m.kept, v.Is)
		require.Equal(t, isKept, v.IsKept(), "revision %d", v.Revision)
		if history := m.historyOf(v.Key); isKept {
			require.True(t, history[0].Is(v.Head()))
			if history[0].Is(v) {
				require.Equal(t, revisionsOf(history), revisionsOf(slices.Collect(v.KeptVersions())))
				require.Len(t, history, v.Kept())
			}
		}
	}
}

// checkPlan checks that a change finds the last addition of each key.
func (m *model) checkPlan(t *testing.T, c *Change) {
	last := map[string]*Version{}
	for _, a := range c.Added {
		last[a.Key] = a.Version
	}
	for _, key := range modelKeys {
		require.Same(t, last[key], c.Last(key))
	}
}

// checkOldest checks AppendOldest for the newest version of a key, which can be planned.
func checkOldest(t *testing.T, newest *Version) {
	want := slices.Collect(newest.KeptVersions())
	slices.Reverse(want)
	require.Equal(t, revisionsOf(want), revisionsOf(newest.AppendOldest(nil, len(want))))
}

func (m *model) planDepth(c *Change, depth int) {
	m.index.SetDepth(depth)
	for _, key := range modelKeys {
		if history := m.historyOf(key); len(history) > 0 {
			c.Trim(history[0])
			m.forget(history[min(depth, len(history)):]...)
		}
	}
}

// planWrite plans a write, which is sometimes rolled back, and sometimes evicts.
func (m *model) planWrite(t *testing.T, c *Change) {
	ops := []store.Operation{store.Put, store.Put, store.Put, store.Delete, store.Purge}
	key, op := m.randomKey(), ops[m.IntN(len(ops))]
	before := c.Savepoint()
	plan(c, op, key)
	if m.IntN(10) == 0 {
		plan(c, op, m.randomKey())
		c.RollBack(before)
		return
	}
	var previous uint64
	if history := m.historyOf(key); len(history) > 0 {
		previous = history[0].Revision
		checkOldest(t, history[0])
	}
	require.Equal(t, previous, c.Added[len(c.Added)-1].Previous)
	m.kept = append(m.kept, c.Last(key))
	history, depth := m.historyOf(key), m.index.Depth()
	if op == store.Purge {
		depth = 1
	}
	m.forget(history[min(depth, len(history)):]...)
	if m.IntN(10) == 0 {
		left := 1 + m.IntN(len(m.kept))
		c.Evict(int64(left*versionBytes), before.Bytes, maxBatch)
		m.kept = m.kept[len(m.kept)-left:]
	}
}

// openOrCloseSnapshot opens a snapshot of the published versions, or checks one and may close it.
// Sometimes it discards the B-tree first, as the index does when that lags.
func (m *model) openOrCloseSnapshot(t *testing.T, published []*Version) {
	if m.IntN(20) == 0 {
		m.index.ordered[valueTree].reset()
	}
	i := m.IntN(4)
	if i >= len(m.snapshots) {
		m.snapshots = append(m.snapshots, modelSnapshot{snapshotOf(m.index), published})
		return
	}
	s := m.snapshots[i]
	if m.IntN(2) == 0 {
		m.snapshots = slices.Delete(m.snapshots, i, i+1)
		defer m.index.Close(s.Snapshot)
	}

	var got, batch []*Version
	for upTo := uint64(0); upTo < s.revision; {
		batch, upTo = s.NextBatch(make([]*Version, ReadAhead), nil, upTo, Selection{})
		got = append(got, batch...)
	}
	require.Equal(t, revisionsOf(s.want), revisionsOf(got))

	hasValue := map[string]bool{}
	for _, v := range s.want {
		require.True(t, v.Is(s.At(v.Head(), v.Revision)))
		hasValue[v.Key] = true
		if v.Op != store.Put {
			delete(hasValue, v.Key)
		}
	}
	require.Equal(t, slices.Sorted(maps.Keys(hasValue)), keysOf(s.Snapshot, ValueTree))
}
