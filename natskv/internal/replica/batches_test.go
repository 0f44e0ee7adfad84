package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestTrackerNeverReleasesPartOfBatch(t *testing.T) {
	now := time.Now()
	observe := func(g *gapTracker, revision uint64, id string, inside bool) {
		g.observe(&delivery{revision: revision, arrived: now, created: now.UnixNano(), batch: batchPlace{id, inside}})
	}
	late := now.Add(time.Hour)

	g := newGapTracker(0, false)
	observe(&g, 1, "", false)
	observe(&g, 2, "a", true)
	observe(&g, 3, "a", true)
	assert.EqualValues(t, 1, g.release(now, true))
	assert.EqualValues(t, 1, g.release(late, true), "however long the rest takes")
	observe(&g, 4, "a", false)
	observe(&g, 5, "b", true)
	assert.EqualValues(t, 4, g.release(late, false))
	g.endStaleBatch(6, late.UnixNano())
	assert.EqualValues(t, 4, g.release(late, false), "the stream has more")
	g.endStaleBatch(5, late.UnixNano())
	assert.EqualValues(t, 5, g.release(late, false), "an old server has stored only the headers")

	partial := newGapTracker(0, true)
	observe(&partial, 2, "a", true)
	assert.Zero(t, partial.release(now, false))
	observe(&partial, 5, "b", true)
	assert.EqualValues(t, 2, partial.release(now, false), "the end of the first batch has another key")
}
