package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/outer/onserver"
)

// A timeline feeds a holeTracker from a server that is 50 ms away, and whose clock is an hour
// ahead.
type timeline struct {
	holeTracker
	now time.Time
}

func newTimeline(partial bool) *timeline {
	return &timeline{holeTracker: newHoleTracker(0, partial), now: time.Unix(1e9, 0)}
}

func (l *timeline) serverTime() int64 { return l.now.Add(time.Hour - 50*time.Millisecond).UnixNano() }

// deliver lets time pass, delivers a revision that was just written, and returns what is released.
func (l *timeline) deliver(after time.Duration, revision uint64, backlog bool) uint64 {
	l.now = l.now.Add(after)
	l.observe(&delivery{revision: revision, created: l.serverTime(), arrived: l.now, backlog: backlog})
	return l.release(l.now, false)
}

func TestALaterWriteClosesAHole(t *testing.T) {
	l := newTimeline(false)
	require.EqualValues(t, 1, l.deliver(0, 1, false))
	require.EqualValues(t, 1, l.deliver(0, 3, false), "nothing pending is no proof")
	require.EqualValues(t, 1, l.deliver(0, 4, false), "it was written with the hole")
	require.EqualValues(t, 1, l.deliver(10*time.Millisecond, 6, false), "the new hole may be the successor")
	require.EqualValues(t, 7, l.deliver(10*time.Millisecond, 7, false))
}

func TestAStreamInfoClosesOnlyEarlierHoles(t *testing.T) {
	l := newTimeline(false)
	l.deliver(0, 2, false)
	l.mark()
	l.deliver(0, 4, false)
	l.bound(4)
	require.Zero(t, l.release(l.now, false))

	l.mark()
	l.deliver(0, 5, false)
	l.deliver(0, 7, false)
	l.bound(5)
	require.EqualValues(t, 5, l.release(l.now, false))
}

func TestEndlessHolesAreHeldOnce(t *testing.T) {
	l := newTimeline(false)
	revision := uint64(2)
	for began := l.now; l.deliver(10*time.Millisecond, revision, false) == 0; revision += 2 {
		require.LessOrEqual(t, l.now.Sub(began), maxHold)
	}
	require.Equal(t, revision+2, l.deliver(10*time.Millisecond, revision+2, false))
	require.Equal(t, revision+2, l.deliver(0, revision+4, true), "the successor is announced")
	require.Equal(t, revision+5, l.deliver(0, revision+5, false))
	require.Equal(t, revision+5, l.deliver(2*maxHold, revision+7, false), "the keys have cooled down")
}

func TestRemovalsWaitForHotKeys(t *testing.T) {
	l := newTimeline(true)
	require.EqualValues(t, 2, l.deliver(0, 2, false))
	asOf := l.serverTime()
	_, ok := l.settled(2, asOf)
	require.False(t, ok)
	l.deliver(2*onserver.HotGrace, 4, true)
	_, ok = l.settled(2, asOf)
	require.False(t, ok)
	l.deliver(0, 6, false)
	revision, ok := l.settled(2, asOf)
	require.True(t, ok)
	require.EqualValues(t, 6, revision)
}
