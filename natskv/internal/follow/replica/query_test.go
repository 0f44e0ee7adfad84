package replica

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
)

// A listing times out unless its messages can be queued behind those of the feed.
func TestListingTimeoutDuringDeliveries(t *testing.T) {
	const timeout, interval, queued = time.Second, 70 * time.Millisecond, 10 * time.Second
	for name, c := range map[string]struct{ lag, want time.Duration }{
		"continuous writers": {want: timeout},
		"a slow link":        {lag: queued, want: queued + timeout},
		"an endless backlog": {lag: time.Hour, want: maxRequestTime},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLink(new(nats.Conn), "b", timeout)
				go func(ctx context.Context) {
					for sleep(ctx, interval) == nil {
						created := time.Now().Add(-c.lag).UnixNano()
						l.noteDelivery(fmt.Sprintf("%sKV_b.c.1.1.1.%d.1", ackPrefix, created), time.Now())
					}
				}(t.Context())
				s := &session{supervisor: &supervisor{link: l}}
				began := time.Now()
				require.ErrorIs(t, s.readListing(t.Context(), new(consumer), listing{to: 1}), errNoResponse)
				require.InDelta(t, c.want, time.Since(began), float64(watchdogInterval))
			})
		})
	}
}

// An empty consumer proves that a revision is gone only on a member that has stored it.
func TestLeaderHasReachedOnlyWhatItReported(t *testing.T) {
	const reported = 7
	s := &session{info: infoWithLeader("a")}
	s.info.State.LastSeq = reported
	require.True(t, s.hasReached(&consumer{onLeader: true}, reported))
	require.False(t, s.hasReached(&consumer{onLeader: true}, reported+1))
	require.False(t, s.hasReached(&consumer{}, reported))

	s.info.Cluster = nil
	require.True(t, s.hasReached(&consumer{onLeader: true}, reported+1), "one server has stored all that it has delivered")
}
