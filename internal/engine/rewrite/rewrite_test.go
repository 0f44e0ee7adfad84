package rewrite

import (
	"io"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRunStopsWhenNoKeyIsLost(t *testing.T) {
	for needed, want := range [][]Round{nil, {Oldest}, {Oldest, All}, {Oldest, All}} {
		var rounds []Round
		err := Run(func() bool { return len(rounds) < needed }, func(r Round) error {
			rounds = append(rounds, r)
			return nil
		})
		assert.NoError(t, err)
		assert.Equal(t, want, rounds, "if %d rounds are needed", needed)
	}
	assert.ErrorIs(t, Run(func() bool { return true }, func(Round) error { return io.ErrShortWrite }), io.ErrShortWrite)
}

func TestOnlyTheLastRoundWritesAWrittenKeyThatRemains(t *testing.T) {
	assert.True(t, Oldest.Selects(Key{Skipped: true}))
	assert.True(t, Oldest.Selects(Key{Evicted: true}))
	assert.False(t, Oldest.Selects(Key{}))
	assert.True(t, All.Selects(Key{}))
}

func TestOnlyAFullBucketEvictsAndOnlyItsOldestRevisions(t *testing.T) {
	u := NewUsage("B", 1000+2*(recordOverhead+1))
	u.Add(2, 1000)
	assert.False(t, u.IsEviction(4, 5), "the revisions fit exactly")
	u.Add(0, 1)
	assert.True(t, u.IsEviction(4, 5))
	assert.False(t, u.IsEviction(6, 5), "an older revision remains")
	assert.False(t, u.IsEviction(4, 0), "the bucket was emptied")
}
