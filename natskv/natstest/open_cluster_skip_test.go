package natstest

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func TestCacheThatHasSkippedAValueRejectsItsPosition(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		first, l := c.bucket(kv.Config{}), &line{s: c.server}
		c.put(first, "other", "")
		second := c.ensure(c.openWith(l.connect(c.T), natskv.FreshReads()), kv.Config{})
		l.to(nil)
		position := first.Position(c.put(first, "token", "valid"))
		require.NoError(c, errOf(first.Delete(c.ctx, "token")))
		require.NoError(c, first.PurgeDeletes(c.ctx, 0))
		l.to(c.server)
		time.Sleep(time.Second)
		assert.ErrorIs(c, errOf(second.Watch(c.ctx, ">", kv.Resume(position))), kv.ErrPositionLost)

		position = first.Position(c.put(first, "other", ""))
		c.put(first, "later", "")
		assert.NoError(c, errOf(second.Watch(c.ctx, ">", kv.Resume(position))), "no revision was skipped since")
	})
}

func TestPlainBucketRecordsTheEndOfItsEvictions(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		stream := natskv.StreamOfConfig(kv.Config{Bucket: "b", History: 5, MaxBytes: 3000})
		stream.Discard = jetstream.DiscardOld
		require.NoError(c, errOf(c.plain.CreateStream(c.ctx, stream)))
		plain := c.plainBucket()
		require.NoError(c, errOf(plain.PutString(c.ctx, "a", "old")))
		for _, key := range []string{"x", "y", "z"} { // the last one evicts a
			require.NoError(c, errOf(plain.Put(c.ctx, key, make([]byte, 950))))
		}
		require.NoError(c, errOf(plain.Create(c.ctx, "a", []byte("new"))))
		require.NoError(c, errOf(c.open().UpdateBucket(c.ctx, kv.Config{Bucket: "b", History: 5})))

		b, err := c.open().Bucket(c.ctx, "b")
		require.NoError(c, err)
		assert.ErrorIs(c, errOf(b.RevertAll(c.ctx, "a", 3)), kv.ErrHistoryTrimmed)
	})
}
