package natstest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/ats"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/lease"
)

// On a server a lease is renewed, and its clock decides when a holder has crashed.
func TestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, err := inMemory{connect(t)}.CreateOrUpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "leases"})
		require.NoError(t, err)
		options := lease.Options{TTL: 10 * time.Second}
		first, err := lease.Acquire(t.Context(), b, "k", options)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		_, err = lease.TryAcquire(t.Context(), b, "k", options)
		require.ErrorIs(t, err, lease.ErrHeld)

		e, err := b.Get(t.Context(), "k")
		require.NoError(t, err)
		require.NoError(t, first.Release(t.Context()))
		_, err = b.Put(t.Context(), "k", e.Value()) // as if the holder had crashed after this write
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		_, err = lease.TryAcquire(t.Context(), b, "k", options)
		require.ErrorIs(t, err, lease.ErrHeld)
		time.Sleep(2 * time.Second)
		second, err := lease.TryAcquire(t.Context(), b, "k", options)
		require.NoError(t, err)
		require.Greater(t, second.Token(), first.Token())
		require.NoError(t, second.Release(t.Context()))
	})
}

// A server does not respond to a forbidden request. It reports it only to the connection.
func TestLeaseWithoutPermission(t *testing.T) {
	for denied, fails := range map[string]bool{"$KV.leases.>": true, "$JS.API.DIRECT.GET.>": true, "$JS.API.CONSUMER.>": false} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(time.Unix(0, ats.AccessTime()))) // a bubble begins in the year 2000
			limited := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{denied}}}
			s := startWith(t, &server.Options{
				JetStream: true, NoAuthUser: "admin",
				Users: []*server.User{{Username: "admin"}, {Username: "ann", Password: "secret", Permissions: limited}},
			})
			admin, err := inMemory{connectTo(t, s)}.CreateOrUpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "leases"})
			require.NoError(t, err)
			first, err := lease.Acquire(t.Context(), admin, "k", lease.Options{})
			require.NoError(t, err)

			ignore := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
			nc, err := nats.Connect("", nats.InProcessServer(s), nats.UserInfo("ann", "secret"), ignore)
			require.NoError(t, err)
			defer nc.Close()
			b, err := jetStream(t, nc).KeyValue(t.Context(), "leases")
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			result := make(chan error, 1)
			go func() {
				result <- lease.Lead(ctx, b, "k", lease.Options{}, func(context.Context, uint64) error { return nil })
			}()
			time.Sleep(time.Minute)
			require.NoError(t, first.Release(t.Context()))
			if fails {
				require.ErrorIs(t, <-result, nats.ErrPermissionViolation, denied)
			} else {
				require.NoError(t, <-result, denied)
			}
			require.NoError(t, ctx.Err())
		})
	}
}

func TestLeaseInDeletedBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		js := connect(t)
		b, err := inMemory{js}.CreateOrUpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "leases"})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err = lease.Lead(ctx, b, "k", lease.Options{}, func(ctx context.Context, _ uint64) error {
			require.NoError(t, js.DeleteKeyValue(ctx, "leases"))
			deleted := time.Now()
			<-ctx.Done()
			require.Less(t, time.Since(deleted), 10*time.Second, "before the lease expires")
			return nil
		})
		require.ErrorIs(t, err, jetstream.ErrBucketNotFound)
		require.NoError(t, ctx.Err())
	})
}

func TestReleasedLeaseLeavesNothingOnAServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := jetstream.KeyValueConfig{Bucket: "leases", LimitMarkerTTL: time.Second}
		b, err := inMemory{connect(t)}.CreateOrUpdateKeyValue(t.Context(), config)
		require.NoError(t, err)
		l, err := lease.Acquire(t.Context(), b, "k", lease.Options{})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.NoError(t, l.Release(t.Context()))
		time.Sleep(5 * time.Second)
		status, err := b.Status(t.Context())
		require.NoError(t, err)
		require.Zero(t, status.Values())
	})
}
