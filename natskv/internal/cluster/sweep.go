package cluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/internal/rule"
	"github.com/revkv/kv/store"
)

// A server cannot expire a delete marker together with the history before it: the deleted value
// would return. So only the copies know the deadline of such a marker. They hide the key from then
// on, and any database erases it up to the marker.

const (
	// sweepInterval is the mean time between two looks at the copy. It varies, so that usually one
	// database has erased a key before the others look.
	sweepInterval = time.Second

	sweepBatch = 1000

	// sweepTimeout ends the retries of a batch, because its revisions mean something else if the
	// stream is recreated meanwhile.
	sweepTimeout = 5 * time.Second
)

// sweepUntilStopped erases the keys with expired delete markers until the replicator stops.
func (b *bucket) sweepUntilStopped() {
	for {
		select {
		case <-b.replicator.Done():
			return
		case <-time.After(sweepInterval/2 + rand.N(sweepInterval)):
		}
		for more := b.replicator.Copy() != nil; more; {
			erased := b.sweep(b.remote.life, func(e *mvcc.Engine) map[string]uint64 { return e.ExpiredMarkers(sweepBatch) })
			more = erased == sweepBatch
		}
	}
}

// sweepBefore erases the keys of writes if their delete markers have expired. Otherwise the writes
// would make their histories visible again.
func (b *bucket) sweepBefore(ctx context.Context, writes []mvcc.Write) {
	b.sweep(ctx, func(e *mvcc.Engine) (markers map[string]uint64) {
		for i := range writes {
			v := e.HeldNewest(writes[i].Key)
			if v == nil || v.Op != store.Delete || v.Deadline == 0 || !e.Expired(v) {
				continue
			}
			if markers == nil {
				markers = map[string]uint64{}
			}
			markers[v.Key] = v.Revision
		}
		return markers
	})
}

// sweep erases the keys that find returns, each up to its revision, and returns their number. After
// a failure it returns 0. The failure is only logged, because the keys stay hidden.
func (b *bucket) sweep(ctx context.Context, find func(*mvcc.Engine) map[string]uint64) int {
	s := b.settings.Load()
	if !rule.KeepsHistory(int(s.History)) || s.stream.DenyPurge || b.sweepDenied.Load() || len(find(b.engine())) == 0 {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	b.noteReconnect()
	if b.CatchUp(ctx) != nil {
		return 0
	}
	markers := find(b.engine())
	_, err := b.Erase(ctx, markers)
	if err == nil {
		return len(markers)
	}
	b.sweepDenied.Store(errors.Is(err, nats.ErrPermissionViolation))
	if b.remote.interruption(ctx) == nil {
		b.remote.Log.Warn("cluster: expired delete markers stay in the stream", "bucket", b.name, "reason", err)
	}
	return 0
}
