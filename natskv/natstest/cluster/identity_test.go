package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// moveIn moves a bucket with the keys k0, k1 and so on to the servers.
func (c *network) moveIn(t *testing.T, name string, keys int) {
	local := ensureBucket(t, kv.New(), kv.Config{Bucket: name})
	for i := range keys {
		require.NoError(t, errorOf(local.Put(t.Context(), fmt.Sprint("k", i), make([]byte, 1000))))
	}
	db := open(t, c.js)
	eventually(t, func(context.Context) error { return natskv.Move(patient(t), db, local) })
}

// draftOfMove moves a bucket with one key to the servers, and returns the first configuration of its stream.
func (c *network) draftOfMove(t *testing.T, name string) jetstream.StreamConfig {
	restores, err := c.js.Conn().SubscribeSync("$JS.API.STREAM.RESTORE.*")
	require.NoError(t, err)
	c.moveIn(t, name, 1)
	request, err := restores.NextMsgWithContext(patient(t))
	require.NoError(t, err)
	var draft struct{ Config jetstream.StreamConfig }
	require.NoError(t, json.Unmarshal(request.Data, &draft))
	return draft.Config
}

// replaceLeader waits until the stream of a bucket has another leader.
func (c *network) replaceLeader(t *testing.T, bucket string) {
	old := c.leader(t, bucket)
	await(t, "the leader has changed", func() bool {
		c.stepDown(bucket)
		return c.leader(t, bucket) != old
	})
}

// restoreInPlace replaces the stream of a small bucket by its backup, as the tool nats does.
func (c *network) restoreInPlace(t *testing.T, bucket string) {
	nc, ctx := c.js.Conn(), patient(t)
	request := func(subject string, body []byte) []byte {
		var response []byte
		eventually(t, func(context.Context) error { // until the subject is known to all servers
			reply, err := nc.RequestWithContext(ctx, subject, body)
			if err == nil {
				response = reply.Data
			}
			return err
		})
		require.NotContains(t, string(response), `"error"`)
		return response
	}
	chunks, err := nc.SubscribeSync(nc.NewInbox())
	require.NoError(t, err)
	var description struct {
		Config json.RawMessage `json:"config"`
		State  json.RawMessage `json:"state"`
	}
	body := fmt.Appendf(nil, `{"deliver_subject": %q, "no_consumers": true}`, chunks.Subject)
	require.NoError(t, json.Unmarshal(request("$JS.API.STREAM.SNAPSHOT.KV_"+bucket, body), &description))
	var backup []byte
	for {
		chunk, err := chunks.NextMsgWithContext(ctx)
		require.NoError(t, err)
		if len(chunk.Data) == 0 {
			break
		}
		backup = append(backup, chunk.Data...)
		_ = chunk.Respond(nil) // not every chunk asks for it
	}

	deleteBucket(t, c.js, bucket)
	body, err = json.Marshal(description)
	require.NoError(t, err)
	var upload struct {
		Subject string `json:"deliver_subject"`
	}
	require.NoError(t, json.Unmarshal(request("$JS.API.STREAM.RESTORE.KV_"+bucket, body), &upload))
	request(upload.Subject, backup)
	request(upload.Subject, nil)
	await(t, "the replicas are current", func() bool {
		return !slices.ContainsFunc(c.info(t, bucket).Cluster.Replicas, func(p *jetstream.PeerInfo) bool { return !p.Current })
	})
}

func TestMovedBucketKeepsIdentity(t *testing.T) {
	t.Parallel()
	const keys = 2000
	c, cfg := startNetwork(t, 3), kv.Config{Bucket: "b"}
	c.moveIn(t, "b", keys)
	before := c.info(t, "b")
	require.Len(t, before.Cluster.Replicas, 2)
	position := ensureBucket(t, open(t, c.js), cfg).Position(1)

	c.replaceLeader(t, "b")
	assert.Equal(t, before.Created, c.info(t, "b").Created, "earlier releases depend on it")
	later := ensureBucket(t, open(t, c.js, natskv.FreshReads()), cfg)
	assert.Equal(t, position, later.Position(1))
	assert.NoError(t, errorOf(later.Get(patient(t), fmt.Sprint("k", keys-1))))

	deleteBucket(t, c.js, "b")
	c.moveIn(t, "b", 1)
	assert.ErrorIs(t, errorOf(ensureBucket(t, open(t, c.js), cfg).RevisionOf(position)), kv.ErrPositionLost)
	assert.ErrorIs(t, errorOf(later.Get(patient(t), "k0")), kv.ErrBucketDeleted)
}

// The servers of a stream that was restored with three replicas disagree on its creation time.
// Earlier releases have moved buckets that way.
func TestRestoredBucketKeepsIdentity(t *testing.T) {
	if !*long {
		t.Skip("needs -long") // a busy machine can make a restore fail
	}
	t.Parallel()
	c, cfg, ctx := startNetwork(t, 3), kv.Config{Bucket: "b"}, patient(t)
	c.moveIn(t, "b", 1)
	c.restoreInPlace(t, "b")
	first := ensureBucket(t, open(t, c.js, natskv.FreshReads()), cfg)
	position, created := first.Position(1), c.info(t, "b").Created

	c.replaceLeader(t, "b")
	second := ensureBucket(t, open(t, c.js), cfg)
	require.NoError(t, errorOf(first.Get(ctx, "k0")))
	assert.NoError(t, errorOf(first.RevisionOf(position)))
	assert.NoError(t, errorOf(first.RevisionOf(second.Position(1))))
	skew := created.Sub(c.info(t, "b").Created)
	t.Log("the creation times differ by", skew)
	if 0 <= skew && skew <= time.Second {
		assert.NoError(t, errorOf(second.RevisionOf(position)))
	}
}

// Before 2.15, a server that restarts can serve a moved stream with its first configuration, and as its
// only replica.
func TestMovedBucketSurvivesReplayOfDraft(t *testing.T) {
	t.Parallel()
	c := startServers(t, 1)
	ctx := patient(t)
	draft := c.draftOfMove(t, "moved")
	committed, err := c.js.Stream(ctx, "KV_moved")
	require.NoError(t, err)
	plain := plainBucket(t, c.js, "moved")
	db := open(t, c.js, natskv.FreshReads())
	b, err := db.Bucket(ctx, "moved")
	require.NoError(t, err)

	require.NoError(t, errorOf(c.js.UpdateStream(ctx, draft)))
	results := make(chan error, 2)
	go func() { results <- errorOf(b.Get(ctx, "k0")) }()
	go func() { results <- errorOf(b.Put(ctx, "k1", nil)) }()
	require.ErrorIs(t, errorOf(plain.Put(ctx, "k2", nil)), jetstream.ErrNoStreamResponse) // after retries
	assert.Empty(t, results, "the calls wait")

	require.NoError(t, errorOf(c.js.UpdateStream(ctx, committed.CachedInfo().Config)))
	for range cap(results) {
		assert.NoError(t, <-results)
	}
}

// A briefReplay reports a draft to the one lookup of a stream that brings the countdown to zero.
type briefReplay struct {
	jetstream.JetStream
	draft     jetstream.StreamConfig
	countdown atomic.Int64
}

func (js *briefReplay) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	stream, err := js.JetStream.Stream(ctx, name)
	if err == nil && js.countdown.Add(-1) == 0 {
		stream.CachedInfo().Config = js.draft
	}
	return stream, err
}

// An update waits only if its database already knows of the draft. Otherwise it fails.
func TestUpdateNeverStoresAReplayedDraft(t *testing.T) {
	t.Parallel()
	c, ctx := startServers(t, 1), patient(t)
	js := &briefReplay{JetStream: c.js, draft: c.draftOfMove(t, "moved")}
	db := open(t, js)
	b, err := db.Bucket(ctx, "moved")
	require.NoError(t, err)
	for lookup := int64(1); js.countdown.Load() <= 0; lookup++ {
		js.countdown.Store(lookup)
		if _, err := db.UpdateBucket(ctx, b.Config()); err != nil {
			require.ErrorIs(t, err, errors.ErrUnsupported, "lookup %d", lookup)
		}
		require.Equal(t, []string{"$KV.moved.>"}, c.info(t, "moved").Config.Subjects, "lookup %d", lookup)
	}
}
