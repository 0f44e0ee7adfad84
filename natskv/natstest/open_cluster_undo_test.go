package natstest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvundo"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

// The cache of an operator's process lags behind the job, and then behind the service.
func TestClusterUndoesAJobThatItsCacheLacks(t *testing.T) {
	const keys = 1100 // more than one batch
	for name, opts := range map[string]kvundo.Options{
		"header": {By: []kvundo.Writer{{Name: "Job", Value: "41"}}, Merge: true},
		"field":  {Fields: []string{"price"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, server := t.Context(), kv.New()
				t.Cleanup(func() { assert.NoError(t, server.Close()) })
				open := func() (*natskvtest.Link, *kv.Bucket) {
					link := natskvtest.NewLink(t, server)
					db, err := natskv.OpenCluster(ctx, link.JetStream())
					require.NoError(t, err)
					t.Cleanup(func() { assert.NoError(t, db.Close()) })
					b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B", History: 5})
					require.NoError(t, err)
					return link, b
				}
				_, service := open()
				link, operator := open()
				write := func(n int, value string, opts ...kv.PutOption) {
					var ops []kv.Op
					for i := range n {
						ops = append(ops, kv.PutOp(fmt.Sprint("k", i), []byte(value), opts...))
					}
					for batch := range slices.Chunk(ops, 1000) {
						_, err := service.Apply(ctx, batch...)
						require.NoError(t, err)
					}
				}
				write(keys, `{"price":9,"views":0}`)
				link.SetLatency(100 * time.Millisecond)
				time.Sleep(time.Millisecond)
				opts.Since = kvundo.Time(time.Now())
				time.Sleep(time.Millisecond)
				write(keys, `{"price":0,"views":0}`, kv.Headers(map[string][]string{"Job": {"41"}}))

				hurried, cancel := context.WithTimeout(ctx, time.Millisecond)
				defer cancel()
				_, err := kvundo.NewPlan(hurried, operator, opts)
				require.ErrorIs(t, err, context.DeadlineExceeded)

				plan, err := kvundo.NewPlan(ctx, operator, opts)
				require.NoError(t, err)
				require.Len(t, plan.Keys, keys)
				const edited = 20
				write(edited, `{"price":0,"views":1}`)
				_, err = plan.Apply(ctx)
				require.NoError(t, err)
				values := map[string]int{}
				for e, err := range operator.Entries(ctx, ">") {
					require.NoError(t, err)
					values[string(e.Value)]++
				}
				assert.Equal(t, map[string]int{`{"price":9,"views":0}`: keys - edited, `{"price":9,"views":1}`: edited}, values)
			})
		})
	}
}

// On a cluster, a value with a TTL removes the history of its key, which then looks like an erased one.
func TestClusterMergesAKeyWhoseTTLIsRenewedAfterThePlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, server := t.Context(), kv.New()
		t.Cleanup(func() { assert.NoError(t, server.Close()) })
		db, err := natskv.OpenCluster(ctx, natskvtest.NewLink(t, server).JetStream())
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, db.Close()) })
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B", History: 5})
		require.NoError(t, err)
		put := func(value string, opts ...kv.PutOption) uint64 {
			revision, err := b.PutString(ctx, "k", value, opts...)
			require.NoError(t, err)
			return revision
		}
		good := put(`{"price":9}`)
		put(`{"price":0}`)
		plan, err := kvundo.NewPlan(ctx, b, kvundo.Options{Since: kvundo.Revision(good), Fields: []string{"price"}})
		require.NoError(t, err)

		put(`{"price":0,"views":1}`, kv.KeyTTL(time.Hour))
		_, err = plan.Apply(ctx)
		require.NoError(t, err)
		e, err := b.Get(ctx, "k")
		require.NoError(t, err)
		assert.Equal(t, `{"price":9,"views":1}`, string(e.Value))
		assert.WithinDuration(t, time.Now().Add(time.Hour), e.Expires, time.Second)
	})
}
