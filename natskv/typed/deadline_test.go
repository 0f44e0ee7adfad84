package typed_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/natskv/typed"
)

// A wrapper is one of another module.
type wrapper struct{ jetstream.KeyValue }

var errEnded = errors.New("the session has ended")

func count(old typed.Entry[int]) (int, error) {
	if old.KeyValueEntry == nil {
		return 0, errEnded
	}
	return old.Value + 1, nil
}

func createSessions(t *testing.T, js jetstream.KeyValueManager, markerTTL time.Duration) jetstream.KeyValue {
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "sessions", History: 5, LimitMarkerTTL: markerTTL})
	require.NoError(t, err)
	return b
}

func TestEditKeepsADeadline(t *testing.T) {
	pass := func(ctx context.Context, _ *faults.Call, do func(context.Context) error) error { return do(ctx) }
	client := func(t *testing.T) jetstream.KeyValue { return createSessions(t, natskvtest.JetStream(t), time.Minute) }
	for name, open := range map[string]func(*testing.T) jetstream.KeyValue{
		"client":         client,
		"faults":         func(t *testing.T) jetstream.KeyValue { return faults.Wrap(client(t), pass) },
		"wrapped faults": func(t *testing.T) jetstream.KeyValue { return &wrapper{faults.Wrap(client(t), pass)} },
		"wrapped New": func(t *testing.T) jetstream.KeyValue {
			return wrapper{createSessions(t, natskv.New(kv.New()), time.Minute)}
		},
		"replica": func(t *testing.T) jetstream.KeyValue {
			js := natskvtest.JetStream(t)
			createSessions(t, js, time.Minute)
			r, err := natskv.OpenReplica(t.Context(), kv.New(), js, "sessions")
			require.NoError(t, err)
			t.Cleanup(func() { _ = r.Close() })
			return r
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, b := t.Context(), typed.New[int](open(t))
				_, err := b.Create(ctx, "ann", 0, jetstream.KeyTTL(5*time.Minute))
				require.NoError(t, err)
				start := time.Now()
				for err == nil {
					require.Less(t, time.Since(start), 5*time.Minute, "the edits have extended the session")
					time.Sleep(7 * time.Second)
					_, err = b.Edit(ctx, "ann", count)
				}
				require.ErrorIs(t, err, errEnded)
				require.GreaterOrEqual(t, time.Since(start), 5*time.Minute)
			})
		})
	}
}

func TestEditThroughAForeignWrapperRejectsOnlyADeadline(t *testing.T) {
	ctx := t.Context()
	b := typed.New[int](wrapper{createSessions(t, natskvtest.JetStream(t), time.Minute)})
	_, err := b.Create(ctx, "ann", 0, jetstream.KeyTTL(time.Hour))
	require.NoError(t, err)
	_, err = b.Edit(ctx, "ann", count)
	require.ErrorIs(t, err, errors.ErrUnsupported)

	_, err = b.Create(ctx, "permanent", 0)
	require.NoError(t, err)
	_, err = b.Edit(ctx, "permanent", count)
	require.NoError(t, err)
}

func TestEditCostsNoRequestWithoutKeyTTLs(t *testing.T) {
	js := natskvtest.JetStream(t)
	b := typed.New[int](wrapper{createSessions(t, js, 0)})
	_, err := b.Put(t.Context(), "k", 0)
	require.NoError(t, err)
	before := js.Conn().Stats().OutMsgs
	_, err = b.Edit(t.Context(), "k", count)
	require.NoError(t, err)
	require.EqualValues(t, 2, js.Conn().Stats().OutMsgs-before)
}

func TestEditThroughOurServerTellsOwnDeadlinesFromInheritedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), kv.New()
		local, err := db.CreateBucket(ctx, kv.Config{Bucket: "b", TTL: 10 * time.Hour})
		require.NoError(t, err)
		start := time.Now()
		_, err = local.Apply(ctx, kv.PutOp("cart", []byte("0")), kv.PutOp("token", []byte("0"), kv.KeyTTL(5*time.Hour)))
		require.NoError(t, err)
		time.Sleep(time.Hour)
		_, err = local.PutString(ctx, "cart", "1", kv.KeepTTL())
		require.NoError(t, err)

		js, err := jetstream.New(natskvtest.Connect(t, db))
		require.NoError(t, err)
		served, err := js.KeyValue(ctx, "b")
		require.NoError(t, err)
		for key, hours := range map[string]time.Duration{"cart": 11, "token": 5} {
			_, err = typed.New[int](served).Edit(ctx, key, count)
			require.NoError(t, err)
			e, err := local.Get(ctx, key)
			require.NoError(t, err)
			require.Equal(t, hours*time.Hour, e.Expires.Sub(start), key)
			require.Nil(t, e.Headers)
		}
	})
}
