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

// A request times out unless its response can be queued behind the messages that arrive.
func TestRequestTimeoutDuringDeliveries(t *testing.T) {
	const timeout, interval, queued = time.Second, 7 * time.Millisecond, 10 * time.Second
	for name, c := range map[string]struct {
		maxPending int
		lag, ahead time.Duration // of the messages, and of the server's clock
		want       time.Duration
	}{
		"one writer":         {maxPending: 0, want: timeout},
		"large values":       {maxPending: 0, lag: queued, want: queued + timeout},
		"continuous writers": {maxPending: 2, ahead: -time.Hour, want: timeout},
		"a slow link":        {maxPending: 2, lag: queued, ahead: time.Hour, want: queued + timeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLink(new(nats.Conn), "b", timeout)
			began := time.Now()
			l.noteClock(began.Add(c.ahead), began)
			_, err := request(t.Context(), l, opStreamInfo, func(ctx context.Context) (any, error) {
				for n := 0; sleep(ctx, interval) == nil; n++ {
					created := time.Now().Add(c.ahead - c.lag).UnixNano()
					l.noteDelivery(fmt.Sprintf("%sKV_b.c.1.1.1.%d.%d", ackPrefix, created, n%(c.maxPending+1)), time.Now())
				}
				return nil, ctx.Err()
			})
			require.ErrorIs(t, err, errNoResponse, name)
			require.Equal(t, c.want+watchdogInterval, time.Since(began), name)
		})
	}
}
