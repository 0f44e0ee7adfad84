package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store"
)

// ask simulates a stream info from a server whose clock is ahead, with the latency of each direction.
func (c *serverClock) ask(ahead, request, response time.Duration) {
	sent := time.Now()
	time.Sleep(request + response)
	c.observe(sent.Add(request+ahead), sent, time.Now())
}

func TestServerClockKeepsItsBestEstimate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		var c serverClock
		for _, step := range []struct {
			name                          string
			ahead, request, response, lag time.Duration
		}{
			{"first", time.Hour, ms, 500 * ms, 500 * ms},
			{"quicker", time.Hour, ms, ms, ms},
			{"late response", time.Hour, ms, 800 * ms, ms},
			{"late request", time.Hour, 800 * ms, 5 * ms, ms},
			{"stepped back", -time.Hour, ms, 2 * ms, 2 * ms},
			{"stepped forward", 0, ms, 3 * ms, 3 * ms},
		} {
			c.ask(step.ahead, step.request, step.response)
			earliest, latest := c.now()
			actual := time.Now().Add(step.ahead)
			assert.Equal(t, step.lag, actual.Sub(earliest), step.name)
			assert.WithinRange(t, latest, actual, actual.Add(3*ms), step.name)
		}
	})
}

// A new leader can have a slower clock. Expired keys stay expired, and new ones get their whole TTL.
func TestSlowerServerClockRevivesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		r, err := kv.New().NewReplica(ctx, kv.Config{Bucket: "b"}, []byte("{}"))
		require.NoError(t, err)
		var c serverClock
		for i, key := range []string{"first", "second", "third"} {
			c.ask(-time.Duration(i)*time.Hour, 0, 0)
			c.set(r)
			now, _ := c.now()
			record := store.Record{Revision: uint64(i + 1), Operation: store.Put, Key: key, Created: now.UnixNano()}
			record.Deadline = now.Add(time.Minute).UnixNano()
			require.NoError(t, r.Apply(&kv.ReplicaPart{Records: []store.Replayed{{Record: record}}}))
			time.Sleep(time.Minute - time.Nanosecond)
			var listed []string
			for key, err := range r.Bucket().Keys(ctx, ">") {
				require.NoError(t, err)
				listed = append(listed, key)
			}
			assert.Equal(t, []string{key}, listed)
			time.Sleep(time.Nanosecond)
			assert.Empty(t, r.KeyRevisions(key))
			assert.Empty(t, r.KeyRevisions("first"))
		}
	})
}
