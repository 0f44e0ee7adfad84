package natstest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// revisionsIn returns the history of a key.
func (c *clusterTest) revisionsIn(b *kv.Bucket, key string) (revisions []uint64) {
	c.Helper()
	history, err := b.History(c.ctx, key)
	if err != nil {
		require.ErrorIs(c, err, kv.ErrKeyNotFound)
	}
	for _, e := range history {
		revisions = append(revisions, e.Revision)
	}
	return revisions
}

func (c *clusterTest) putAndDelete(b *kv.Bucket, key string) (marker uint64) {
	c.Helper()
	c.put(b, key, "deleted")
	marker, err := b.Delete(c.ctx, key)
	require.NoError(c, err)
	return marker
}

var expiringMarkers = kv.Config{History: 5, DeleteMarkerTTL: time.Minute}

func TestClusterDeleteKeepsHistoryUntilMarkerExpires(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		other := c.bucket(expiringMarkers)
		for _, b := range []*kv.Bucket{c.ensure(kv.New(), expiringMarkers), c.bucket(expiringMarkers)} {
			require.NoError(c, errOf(b.Undo(c.ctx, "undone", c.putAndDelete(b, "undone"))))
			c.putAndDelete(b, "gone")
			c.putAndDelete(b, "again")
			time.Sleep(time.Minute - time.Nanosecond)
			assert.Equal(c, []uint64{4, 5}, c.revisionsIn(b, "gone"))
			time.Sleep(time.Nanosecond)
			status, err := b.Status(c.ctx)
			require.NoError(c, err)
			assert.EqualValues(c, 2, status.Values)
			assert.Empty(c, c.revisionsIn(b, "gone"))
			require.NoError(c, errOf(b.Create(c.ctx, "again", nil)))
			assert.Equal(c, []uint64{8}, c.revisionsIn(b, "again"))
			time.Sleep(time.Minute)
			assert.Equal(c, []uint64{1, 3}, c.revisionsIn(b, "undone"))
		}
		assert.Equal(c, map[string]string{"undone": "deleted", "again": ""}, c.values(other))
		assert.EqualValues(c, 2, c.stream().CachedInfo().State.NumSubjects)
	})
}

func TestClusterErasesMarkersThatExpiredUnattended(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const keys = 1200 // more than one batch
		db := c.open()
		b := c.ensure(db, expiringMarkers)
		for i := range keys {
			key := fmt.Sprint("k", i)
			require.NoError(c, errOf(b.Apply(c.ctx, kv.PutOp(key, nil), kv.DeleteOp(key))))
		}
		require.NoError(c, db.Close())
		time.Sleep(2 * time.Minute)
		assert.ErrorIs(c, errOf(c.plainBucket().Get(c.ctx, "k0")), jetstream.ErrKeyNotFound)
		b = c.bucket(expiringMarkers)
		assert.Empty(c, c.values(b))
		assert.Empty(c, c.revisionsIn(b, "k0"))
		time.Sleep(5 * time.Second)
		assert.Zero(c, c.stream().CachedInfo().State.Msgs)
	})
}

func TestClusterHidesMarkersThatItMayNotErase(t *testing.T) {
	p := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"$JS.API.STREAM.PURGE.>"}}}
	withPermissions(t, p, func(c *clusterTest, limited jetstream.JetStream) {
		cfg := expiringMarkers
		cfg.Bucket = "limited"
		b, err := c.openWith(limited).CreateBucket(c.ctx, cfg)
		require.NoError(c, err)
		c.putAndDelete(b, "k")
		time.Sleep(2 * time.Minute)
		assert.Empty(c, c.values(b))
		assert.Empty(c, c.revisionsIn(b, "k"))
		require.NoError(c, errOf(b.Create(c.ctx, "k", nil, kv.KeyTTL(time.Second))))
		time.Sleep(time.Minute)
		assert.Empty(c, c.values(b))
	})
}

func TestClusterCreatesDeletedKeyAfterHistoryWasReduced(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		db := c.open()
		b := c.ensure(db, expiringMarkers)
		c.putAndDelete(b, "k")
		require.NoError(c, errOf(db.UpdateBucket(c.ctx, kv.Config{Bucket: "b", History: 1})))
		time.Sleep(2 * time.Minute)
		assert.Empty(c, c.values(b))
		assert.NoError(c, errOf(b.Create(c.ctx, "k", nil)))
	})
}

func TestClusterWritesFollowDueLimitMarker(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const ttl = 5 * time.Second
		b := c.distant(kv.Config{LimitMarkerTTL: time.Minute})
		revision := c.put(b, "k", "", kv.KeyTTL(ttl))
		time.Sleep(ttl - 5*roundTrip)
		revision, err := b.Update(c.ctx, "k", nil, revision, kv.KeyTTL(ttl))
		require.NoError(c, err, "a timely renewal")
		time.Sleep(ttl - 2*roundTrip)
		hasty, cancel := context.WithTimeout(c.ctx, time.Millisecond)
		defer cancel()
		assert.ErrorIs(c, errOf(b.Put(hasty, "k", nil)), context.DeadlineExceeded)
		assert.Equal(c, revision+2, c.put(b, "k", "late"))
	})
}

func TestClusterLateResponseRevivesNoKey(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		var isLate atomic.Bool
		link := &distantLink{server: c.server}
		link.EditResponses = func(data []byte) []byte {
			if isLate.Load() && bytes.Contains(data, []byte("stream_info_response")) {
				time.Sleep(7 * roundTrip)
			}
			return data
		}
		b := c.ensure(c.openWith(jetStream(c, link.connect(c.T))), kv.Config{})
		ops := make([]kv.Op, 150)
		for i := range ops {
			ops[i] = kv.PutOp(fmt.Sprint(i), nil, kv.KeyTTL(time.Duration(i+1)*roundTrip))
		}
		require.NoError(c, errOf(b.Apply(c.ctx, ops...)))
		isLate.Store(true)
		defer isLate.Store(false)
		for left := range slices.Backward(ops) {
			time.Sleep(roundTrip)
			require.Len(c, c.values(b), left)
		}
	})
}

// A member that has lost the others reports no leader, and its old state.
func TestClusterReadsAwaitOwnWriteOnLaggingMember(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		var lags atomic.Bool
		link := new(distantLink)
		link.server = c.server
		infos := regexp.MustCompile(`PUB \$JS\.API\.STREAM\.INFO\.`)
		link.EditRequests = func(data []byte) []byte {
			if lags.Load() {
				return infos.ReplaceAll(data, []byte("PUB lagging."))
			}
			return data
		}
		b := c.ensure(c.openWith(jetStream(c, link.connect(c.T))), kv.Config{})
		c.put(b, "k", "old")
		time.Sleep(5 * time.Second)
		c.playLaggingMember("lagging.>")
		c.stopFeeds()
		lags.Store(true)
		briefly := func() context.Context {
			ctx, cancel := context.WithTimeout(c.ctx, 4*roundTrip)
			c.Cleanup(cancel)
			return ctx
		}
		require.NoError(c, errOf(b.PutString(briefly(), "k", "new")))
		assert.ErrorIs(c, errOf(b.Get(briefly(), "k")), context.DeadlineExceeded)
		assert.ErrorIs(c, errOf(b.Transact(briefly(), func(tx *kv.Tx) error { return errOf(tx.Get("k")) })), context.DeadlineExceeded)
		lags.Store(false)
		assert.Equal(c, map[string]string{"k": "new"}, c.values(b))
	})
}

// playLaggingMember responds on a subject with the present state of the stream.
func (c *clusterTest) playLaggingMember(subject string) {
	info := *c.stream().CachedInfo()
	info.Cluster = &jetstream.ClusterInfo{Replicas: []*jetstream.PeerInfo{{Name: "b"}, {Name: "c"}}}
	_, err := c.plain.Conn().Subscribe(subject, func(m *nats.Msg) {
		info.TimeStamp = time.Now()
		data, err := json.Marshal(info)
		assert.NoError(c, errors.Join(err, m.Respond(data)))
	})
	require.NoError(c, err)
}

// A write that cannot have expired would show in its key, so it is sent again.
func TestClusterRepeatsLostWriteWithLongTTL(t *testing.T) {
	const day = 24 * time.Hour
	for name, tc := range map[string]struct {
		config kv.Config
		op     kv.Op
		want   error
	}{
		"bucket":       {config: kv.Config{TTL: day}, op: kv.PutOp("new", nil)},
		"limit marker": {config: kv.Config{TTL: day, LimitMarkerTTL: day}, op: kv.PutOp("old", nil)},
		"key":          {op: kv.PutOp("new", nil, kv.KeyTTL(day))},
		"kept":         {op: kv.PutOp("old", nil, kv.KeepTTL())},
		"delete":       {config: kv.Config{DeleteMarkerTTL: day}, op: kv.DeleteOp("old")},
		"short":        {op: kv.PutOp("new", nil, kv.KeyTTL(time.Second)), want: kv.ErrOutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				l, _, b := c.lossy(tc.config)
				c.put(b, "old", "", kv.KeyTTL(day))
				c.stopFeeds()
				time.AfterFunc(roundTrip, func() {
					for range 3 {
						assert.NoError(c, errOf(c.plainBucket().Put(c.ctx, "hot", nil)))
					}
				})
				l.commits.Store(1)
				assert.ErrorIs(c, errOf(b.Apply(c.ctx, tc.op)), tc.want)
			})
		})
	}
}
