package repository

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// replayInto applies the last chain to an empty state, and returns that state.
func (s *repoSketch) replayInto(empty *state) *state {
	points, err := s.chain.points()
	require.NoError(s, err)
	require.NoError(s, empty.replay(s.Context(), points, func(*pointFile) error { return nil }))
	return empty
}

func TestDatabasesAreComparedByTheirBuckets(t *testing.T) {
	stateOf := func(contents ...content) *state {
		s := newSketch(t)
		c := s.full(1, contents...)
		return s.replayInto(newState(c))
	}
	tea := stateOf(withShop(putOf(1, "tea")))
	egg := stateOf(withShop(putOf(1, "egg")))
	later := stateOf(withShop(putOf(2, "tea")))
	recreated := stateOf(withBucket("shop", bucketEntry{Bucket: "shop", Created: 2}, putOf(2, "tea")))
	empty, unreadable := stateOf(), newState(chain{})
	for name, c := range map[string]struct {
		ours, theirs *state
		want         comparison
	}{
		"equal":                {tea, tea, comparison{shared: true, equal: true}},
		"other bytes":          {tea, egg, comparison{shared: true}},
		"ahead":                {later, tea, comparison{shared: true, ahead: true}},
		"behind":               {tea, later, comparison{shared: true, behind: true}},
		"recreated":            {recreated, tea, comparison{lacks: true}},
		"deleted":              {empty, tea, comparison{lacks: true}},
		"created":              {tea, empty, comparison{}},
		"both empty":           {empty, empty, comparison{equal: true}},
		"ours is unreadable":   {unreadable, empty, comparison{}},
		"theirs is unreadable": {empty, unreadable, comparison{}},
	} {
		assert.Equal(t, c.want, c.ours.compare(c.theirs), name)
	}
}

// A Writer decides by these figures when a chain ends.
func TestAStateMeasuresItsChain(t *testing.T) {
	s := newSketch(t)
	c := s.full(1, withShop(putOf(1, "tea")), func(d *draft) { d.age = time.Hour })
	s.next(2)
	full, err := c.readFullCopy()
	require.NoError(t, err)
	idle := s.replayInto(newState(c))
	require.Equal(t, full.dataSize(), idle.size())
	require.Equal(t, time.Hour, idle.firstAge)
	require.False(t, idle.changed)

	s.next(3, withDeleted("shop"))
	emptied := s.replayInto(newState(c))
	require.Zero(t, emptied.size())
	require.True(t, emptied.changed)
}

func TestAStateKeepsSmallPointsInMemoryUpToALimit(t *testing.T) {
	s := newSketch(t)
	c := s.full(1, withShop(largePut(1, "a")))
	large := usedBytes(s.disk)
	for usedBytes(s.disk) < 2*large {
		s.next(2, withWrites("shop", putOf(s.last.number+1, "a")))
	}
	almostFull := newState(c)
	almostFull.located = true
	almostFull.cached = maxCached - (usedBytes(s.disk) - large) // the small points so far just fit
	s.next(3, withWrites("shop", putOf(s.last.number+1, "a")))

	p, err := s.replayInto(almostFull).point(t.Context(), nil)
	require.NoError(t, err)
	defer p.Close()
	require.Equal(t, []string{s.paths[0], s.paths[len(s.paths)-1]}, s.disk.Unclosed())
}
