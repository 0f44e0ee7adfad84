package natskv_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

func TestRejectionsOfClientsCountOnce(t *testing.T) {
	ctx, db := t.Context(), kv.New()
	direct, err := natskv.New(db).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "b", MaxValueSize: 200, MaxBytes: 250})
	require.NoError(t, err)
	js, err := jetstream.New(natskvtest.Connect(t, db))
	require.NoError(t, err)
	client, err := js.KeyValue(ctx, "b")
	require.NoError(t, err)
	_, err = client.Put(ctx, "filler", make([]byte, 190))
	require.NoError(t, err)

	var want kv.BucketMetrics
	check := func(_ any, err error) {
		t.Helper()
		require.Error(t, err)
		got := db.Metrics().Buckets["b"]
		require.Equal(t, want.LimitRejections, got.LimitRejections)
		require.Equal(t, want.ConditionRejections, got.ConditionRejections)
	}
	for _, b := range []jetstream.KeyValue{direct, client} {
		for _, size := range []int{100, 195, 300} { // the bucket is full; too large with headers, and without
			want.LimitRejections++
			check(b.Put(ctx, "k", make([]byte, size)))
			want.LimitRejections++
			check(b.Update(ctx, "k", make([]byte, size), 0))
		}
		want.ConditionRejections++
		check(b.Update(ctx, "filler", make([]byte, 140), 7))
	}
	want.LimitRejections++
	batch := nats.Header{"Nats-Batch-Id": {"a"}, "Nats-Batch-Sequence": {"1"}, "Nats-Batch-Commit": {"1"}}
	check(js.PublishMsg(ctx, &nats.Msg{Subject: "$KV.b.k", Header: batch, Data: make([]byte, 300)}))
}
