package lease_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/natskvtest"
)

// A markingBucket acknowledges its first write and removes it, as a server does if the previous
// message of the key expires while the write is in flight.
type markingBucket struct {
	jetstream.KeyValue
	marked bool
}

func (b *markingBucket) Create(ctx context.Context, key string, value []byte, _ ...jetstream.KVCreateOpt) (uint64, error) {
	revision, err := b.KeyValue.Create(ctx, key, value)
	return revision, b.mark(ctx, key, err)
}

func (b *markingBucket) Update(ctx context.Context, key string, value []byte, last uint64) (uint64, error) {
	revision, err := b.KeyValue.Update(ctx, key, value, last)
	return revision, b.mark(ctx, key, err)
}

func (b *markingBucket) mark(ctx context.Context, key string, writeErr error) error {
	if writeErr != nil || b.marked {
		return writeErr
	}
	b.marked = true
	return b.Purge(ctx, key)
}

func TestLimitMarkerDoesNotFreeNewLease(t *testing.T) {
	for _, wasReleased := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := natskvtest.Bucket(t, jetstream.KeyValueConfig{TTL: time.Minute, LimitMarkerTTL: time.Second})
			_, err := b.PutString(t.Context(), "k", firstLeaseValue)
			require.NoError(t, err)
			if wasReleased {
				require.NoError(t, b.Delete(t.Context(), "k"))
			}
			l, err := lease.Acquire(t.Context(), &markingBucket{KeyValue: b}, "k", lease.Options{})
			require.NoError(t, err)
			requireExcluded(t, b, time.Minute)
			require.NoError(t, l.Release(t.Context()))
		})
	}
}
