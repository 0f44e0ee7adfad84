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
		"detached New": func(t *testing.T) jetstream.KeyValue {
			return detaching{createSessions(t, natskv.New(kv.New()), time.Minute)}
		},
		"detached faults": func(t *testing.T) jetstream.KeyValue { return detaching{faults.Wrap(client(t), pass)} },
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

// A hiding wrapper has its bucket in a closure, wraps the entries, and has only the methods of a test.
type hiding struct {
	jetstream.KeyValue // nil
	bucket             func() jetstream.KeyValue
}

func hide(b jetstream.KeyValue) hiding { return hiding{bucket: func() jetstream.KeyValue { return b }} }

func (h hiding) Get(ctx context.Context, key string) (jetstream.KeyValueEntry, error) {
	e, err := h.bucket().Get(ctx, key)
	return struct{ jetstream.KeyValueEntry }{e}, err
}

func (h hiding) Update(ctx context.Context, key string, value []byte, revision uint64) (uint64, error) {
	return h.bucket().Update(ctx, key, value, revision)
}

type hidingWithStatus struct {
	hiding
	err error
}

func (h hidingWithStatus) Status(ctx context.Context) (jetstream.KeyValueStatus, error) {
	if h.err != nil {
		return nil, h.err
	}
	return h.bucket().Status(ctx)
}

func TestEditThroughAWrapperNoticesThatTTLsWereEnabled(t *testing.T) {
	ctx, js := t.Context(), natskvtest.JetStream(t)
	stale := createSessions(t, js, 0)
	_, err := stale.PutString(ctx, "permanent", "0")
	require.NoError(t, err)
	wrappers := []jetstream.KeyValue{wrapper{stale}, hidingWithStatus{hiding: hide(stale)}}
	for _, b := range append(wrappers, hide(stale), hidingWithStatus{hide(stale), errors.ErrUnsupported}) {
		_, err = typed.New[int](b).Edit(ctx, "permanent", count)
		require.NoError(t, err)
	}

	current, err := js.UpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "sessions", History: 5, LimitMarkerTTL: time.Minute})
	require.NoError(t, err)
	_, err = current.Create(ctx, "ann", []byte("0"), jetstream.KeyTTL(time.Hour))
	require.NoError(t, err)
	for _, b := range wrappers {
		_, err = typed.New[int](b).Edit(ctx, "ann", count)
		require.ErrorIs(t, err, errors.ErrUnsupported)
	}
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
		_, err = typed.New[int](wrapper{served}).Edit(ctx, "token", count)
		require.ErrorIs(t, err, errors.ErrUnsupported, "although the bucket allows clients no TTLs")
		_, err = typed.New[int](wrapper{served}).Edit(ctx, "cart", count)
		require.NoError(t, err)
		time.Sleep(time.Hour)
		_, err = local.PutString(ctx, "cart", "1", kv.KeepTTL())
		require.NoError(t, err)
		for key, hours := range map[string]time.Duration{"cart": 12, "token": 5} {
			_, err = typed.New[int](served).Edit(ctx, key, count)
			require.NoError(t, err)
			e, err := local.Get(ctx, key)
			require.NoError(t, err)
			require.Equal(t, hours*time.Hour, e.Expires.Sub(start), key)
			require.Nil(t, e.Headers)
		}
	})
}

// A detaching wrapper replaces the context.
type detaching struct{ jetstream.KeyValue }

func (d detaching) Update(_ context.Context, key string, value []byte, revision uint64) (uint64, error) {
	return d.KeyValue.Update(context.Background(), key, value, revision)
}

// A renaming wrapper returns entries of its own, which name another bucket.
type renaming struct{ jetstream.KeyValue }

func (r renaming) Get(ctx context.Context, key string) (jetstream.KeyValueEntry, error) {
	e, err := r.KeyValue.Get(ctx, key)
	return renamedEntry{fakeEntry{value: e.Value(), revision: e.Revision()}}, err
}

type renamedEntry struct{ fakeEntry }

func (renamedEntry) Bucket() string { return "tenant" }

// A fakeEntry has only the methods that Edit needs.
type fakeEntry struct {
	jetstream.KeyValueEntry // nil
	value                   []byte
	revision                uint64
}

func (e fakeEntry) Value() []byte                 { return e.value }
func (e fakeEntry) Revision() uint64              { return e.revision }
func (fakeEntry) Operation() jetstream.KeyValueOp { return jetstream.KeyValuePut }

type fake struct{ jetstream.KeyValue }

func (fake) Get(context.Context, string) (jetstream.KeyValueEntry, error) {
	return fakeEntry{value: []byte("0"), revision: 1}, nil
}

func (fake) Update(context.Context, string, []byte, uint64) (uint64, error) { return 2, nil }

func TestEditOfAPartialFake(t *testing.T) {
	_, err := typed.New[int](fake{}).Edit(t.Context(), "ann", count)
	require.NoError(t, err)
}

func TestEditRejectsADeadlineBehindARenamingOrCachingWrapper(t *testing.T) {
	ctx, client := t.Context(), createSessions(t, natskvtest.JetStream(t), time.Minute)
	_, err := client.Create(ctx, "ann", []byte("0"), jetstream.KeyTTL(time.Hour))
	require.NoError(t, err)
	caching := struct {
		cache jetstream.KeyValue
		jetstream.KeyValue
	}{createSessions(t, natskv.New(kv.New()), 0), client}
	for _, b := range []jetstream.KeyValue{renaming{client}, caching} {
		_, err = typed.New[int](b).Edit(ctx, "ann", count)
		require.ErrorIs(t, err, errors.ErrUnsupported)
	}
}
