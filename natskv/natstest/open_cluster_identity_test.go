package natstest

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// A restoredCluster presents the streams of a single server as if they had been restored with several
// replicas: the creation time depends on the leader, and the Raft group does not.
type restoredCluster struct {
	jetstream.JetStream
	skew atomic.Int64 // of the current leader, a time.Duration
}

func (js *restoredCluster) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	s, err := js.JetStream.Stream(ctx, name)
	if err != nil {
		return nil, err
	}
	js.edit(s.CachedInfo())
	return restoredStream{s, js}, nil
}

func (js *restoredCluster) edit(info *jetstream.StreamInfo) {
	info.Cluster = &jetstream.ClusterInfo{RaftGroup: info.Created.String()}
	info.Created = info.Created.Add(time.Duration(js.skew.Load()))
}

type restoredStream struct {
	jetstream.Stream
	cluster *restoredCluster
}

func (s restoredStream) Info(ctx context.Context, opts ...jetstream.StreamInfoOpt) (*jetstream.StreamInfo, error) {
	info, err := s.Stream.Info(ctx, opts...)
	if err == nil {
		s.cluster.edit(info)
	}
	return info, err
}

func TestClusterSurvivesAnotherCreationTime(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const skew = int64(50 * time.Millisecond)
		local := c.ensure(kv.New(), kv.Config{})
		c.put(local, "k", "v")
		time.Sleep(time.Second)
		require.NoError(c, natskv.Move(c.ctx, c.open(), local))
		js := &restoredCluster{JetStream: c.plain}
		open := func() *kv.Bucket { return c.ensure(c.openWith(js, natskv.FreshReads()), kv.Config{}) }
		js.skew.Store(skew)
		first := open()
		position := first.Position(1)
		replica, err := natskv.OpenReplica(c.ctx, kv.New(), js, "b")
		require.NoError(c, err)
		defer replica.Close()
		require.NoError(c, replica.Refresh(c.ctx))

		js.skew.Store(0)
		second := open()
		assert.NoError(c, errOf(second.RevisionOf(position)))
		assert.NoError(c, errOf(first.RevisionOf(second.Position(1))))
		assert.NoError(c, errOf(first.RevisionOf(position)))
		assert.Equal(c, second.Position(1), first.Position(1))
		require.NoError(c, replica.Refresh(c.ctx))

		// No revision is left that could show that the stream is the same.
		js.skew.Store(skew)
		require.NoError(c, c.stream().Purge(c.ctx))
		time.Sleep(time.Millisecond)
		c.stopFeeds()
		require.NoError(c, errOf(c.plainBucket().PutString(c.ctx, "other", "v")))
		assert.Equal(c, map[string]string{"other": "v"}, c.values(first))
		require.NoError(c, replica.Refresh(c.ctx))
		assert.EqualValues(c, 1, replica.State().Copies)

		time.Sleep(time.Second)
		require.NoError(c, c.plain.DeleteKeyValue(c.ctx, "b"))
		require.NoError(c, natskv.Move(c.ctx, c.open(), local))
		assert.ErrorIs(c, errOf(open().RevisionOf(position)), kv.ErrPositionLost)
		assert.ErrorIs(c, errOf(first.Get(c.ctx, "k")), kv.ErrBucketDeleted)
	})
}
