package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestTrackerNeverReleasesPartOfBatch(t *testing.T) {
	now := time.Now()
	observe := func(g *holeTracker, revision uint64, id string, inside bool) {
		g.observe(&delivery{revision: revision, arrived: now, created: now.UnixNano(), batch: batchPlace{id, inside}})
	}
	late := now.Add(time.Hour)

	g := newHoleTracker(0, false)
	observe(&g, 1, "", false)
	observe(&g, 2, "a", true)
	observe(&g, 3, "a", true)
	assert.EqualValues(t, 1, g.release(now, true))
	assert.EqualValues(t, 1, g.release(late, true), "however long the rest takes")
	observe(&g, 4, "a", false)
	observe(&g, 5, "b", true)
	assert.EqualValues(t, 4, g.release(late, false))
	assert.False(t, g.endsInBatch(6, late.UnixNano()), "the stream has more")
	assert.False(t, g.endsInBatch(5, now.UnixNano()), "the server may still be storing")
	assert.True(t, g.endsInBatch(5, late.UnixNano()))
	g.endBatch()
	assert.EqualValues(t, 5, g.release(late, false))

	observe(&g, 6, "c", true)
	observe(&g, 7, "d", true)
	assert.EqualValues(t, 6, g.release(now, false), "the first batch is torn")
	observe(&g, 9, "e", true)
	assert.EqualValues(t, 6, g.release(late, false), "the end of the second batch may have been overwritten")

	partial := newHoleTracker(0, true)
	observe(&partial, 2, "a", true)
	assert.Zero(t, partial.release(now, false))
	observe(&partial, 5, "b", true)
	assert.EqualValues(t, 2, partial.release(now, false), "the end of the first batch has another key")
}
