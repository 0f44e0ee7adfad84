package natskvtest_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

const notFound = "not found"

// answer describes the result of a read as "value@revision".
func answer(e jetstream.KeyValueEntry, err error) string {
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound):
		return notFound
	case err != nil:
		return err.Error()
	}
	return fmt.Sprintf("%s@%d", e.Value(), e.Revision())
}

func put(t testing.TB, b jetstream.KeyValue, key string, values ...string) {
	for _, value := range values {
		_, err := b.PutString(t.Context(), key, value)
		require.NoError(t, err)
	}
}

func TestStaleGetLacksTheLastWrite(t *testing.T) {
	for name, open := range constructors {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, b := t.Context(), open(t)
				stale := faults.Wrap(faults.Wrap(b), faults.StaleGet)
				assert.Equal(t, notFound, answer(stale.Get(ctx, "a")), "never written")
				put(t, b, "a", "1")
				assert.Equal(t, notFound, answer(stale.Get(ctx, "a")), "new")

				put(t, b, "a", "2")
				before, err := b.Get(ctx, "a")
				require.NoError(t, err)
				time.Sleep(time.Second)
				put(t, b, "a", "3")
				put(t, b, "other", "x")
				e, err := stale.Get(ctx, "a")
				require.Equal(t, "2@2", answer(e, err))
				assert.Equal(t, []any{"jobs", "a", before.Created(), jetstream.KeyValuePut}, []any{e.Bucket(), e.Key(), e.Created(), e.Operation()})
				e.Value()[0] = '!' // the caller owns it
				for revision, want := range []string{"2@2", notFound, "2@2", notFound, notFound} {
					assert.Equal(t, want, answer(stale.GetRevision(ctx, "a", uint64(revision))), revision)
				}
				assert.Equal(t, "3@3", answer(b.Get(ctx, "a")))

				require.NoError(t, b.Delete(ctx, "a"))
				assert.Equal(t, "3@3", answer(stale.Get(ctx, "a")), "deleted")
				_, err = stale.Create(ctx, "a", []byte("4"))
				assert.ErrorIs(t, err, jetstream.ErrKeyExists)
				_, err = b.Create(ctx, "a", []byte("4"))
				require.NoError(t, err)
				assert.Equal(t, notFound, answer(stale.Get(ctx, "a")), "recreated")
				require.NoError(t, b.Purge(ctx, "a"))
				assert.Equal(t, "4@6", answer(stale.Get(ctx, "a")), "purged")

				_, err = stale.Create(ctx, "lease", []byte("ann"), jetstream.KeyTTL(time.Second))
				require.NoError(t, err)
				put(t, b, "lease", "bob")
				time.Sleep(time.Second)
				assert.Equal(t, notFound, answer(stale.Get(ctx, "lease")), "the previous value has expired")

				_, err = stale.Get(ctx, "no key")
				assert.ErrorIs(t, err, jetstream.ErrInvalidKey)
			})
		})
	}
}

func TestStaleGetLacksAWholeBatch(t *testing.T) {
	db := kv.New()
	b := create(t, faults.JetStream(connect(t, db), faults.StaleGet), jobs)
	put(t, b, "a", "1")
	native, err := db.Bucket(t.Context(), jobs.Bucket)
	require.NoError(t, err)
	_, err = native.Apply(t.Context(), kv.PutOp("a", []byte("2")), kv.PutOp("a", []byte("3")))
	require.NoError(t, err)
	require.Equal(t, "1@1", answer(b.Get(t.Context(), "a")))
}

func TestStaleGetForgetsADeletedBucket(t *testing.T) {
	js := faults.JetStream(natskvtest.JetStream(t), faults.StaleGet)
	put(t, create(t, js, jobs), "a", "1", "2")
	require.NoError(t, js.DeleteKeyValue(t.Context(), jobs.Bucket))
	require.Equal(t, notFound, answer(create(t, js, jobs).Get(t.Context(), "a")))
}

func TestTimelineSaysWhetherAReadWasStale(t *testing.T) {
	log := logOf(t, func(p *probe) {
		b := faults.Wrap(natskvtest.Bucket(p, jobs), faults.StaleGet)
		put(p, b, "a", "1", "2")
		for range 999 {
			put(p, b, "other", "")
		}
		require.Equal(p, "1@1", answer(b.Get(p.Context(), "a")))
		put(p, b, "other", "")
		require.Equal(p, "2@2", answer(b.Get(p.Context(), "a")))
	})
	require.Contains(t, log, "fault StaleGet, which lacks revision 2, at Get a=1\n")
	require.Contains(t, log, "fault StaleGet without effect at Get a\n")
}

func TestStaleGetFailsIfThePastIsUnknown(t *testing.T) {
	directory, err := kv.Open(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, directory.Close()) })
	unrecorded, err := natskv.New(kv.New()).CreateKeyValue(t.Context(), jobs)
	require.NoError(t, err)
	for name, b := range map[string]jetstream.KeyValue{
		"foreign wrapper": struct{ jetstream.KeyValue }{natskvtest.Bucket(t, jobs)},
		"no test kit":     unrecorded,
		"directory":       create(t, connect(t, directory), jobs),
	} {
		stale := faults.Wrap(b, faults.StaleGet)
		put(t, stale, "a", "1", "2")
		_, err := stale.Get(t.Context(), "a")
		assert.ErrorIs(t, err, errors.ErrUnsupported, name)
		_, err = stale.Create(t.Context(), "a", nil)
		assert.ErrorIs(t, err, errors.ErrUnsupported, name)
	}
}

func TestStaleGetLeavesAClusterCurrent(t *testing.T) {
	b := shopOf(t, faults.StaleGet)
	_, err := b.PutString(t.Context(), "a", "1")
	require.NoError(t, err)
	e, err := b.Get(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, "1", string(e.Value))
}
