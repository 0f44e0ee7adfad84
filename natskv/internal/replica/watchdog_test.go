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

func TestLostRequestTimesOutDuringDeliveries(t *testing.T) {
	const timeout, interval = time.Second, 10 * time.Millisecond
	const perSecond = int(time.Second / interval)
	for name, c := range map[string]struct {
		pending func(delivery int) int
		after   time.Duration
	}{
		"no backlog":         {func(int) int { return 0 }, timeout},
		"continuous writers": {func(n int) int { return n % 3 }, 2 * timeout},
		"a long backlog":     {func(n int) int { return max(10*perSecond-n, 0) }, 10*time.Second + timeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLink(new(nats.Conn), "b", timeout)
			began := time.Now()
			_, err := request(t.Context(), l, opStreamInfo, func(ctx context.Context) (any, error) {
				for n := 0; sleep(ctx, interval) == nil; n++ {
					l.noteDelivery(fmt.Sprint(ackPrefix, "KV_b.c.1.1.1.1.", c.pending(n)), time.Now())
				}
				return nil, ctx.Err()
			})
			require.ErrorIs(t, err, errNoResponse, name)
			require.InDelta(t, c.after, time.Since(began), float64(2*watchdogInterval), name)
		})
	}
}
