package natstest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// An adminTest is a distant database, whose bucket b has a value and a deleted key.
type adminTest struct {
	*clusterTest
	db    *kv.DB
	b     *kv.Bucket
	local *kv.Bucket  // B, in memory
	away  atomic.Bool // no request has a responder, as behind a leaf node without its hub
}

func newAdminTest(c *clusterTest) *adminTest {
	a := &adminTest{clusterTest: c}
	link := &distantLink{server: c.server}
	link.EditRequests = func(data []byte) []byte {
		if a.away.Load() {
			return bytes.ReplaceAll(data, []byte("PUB $"), []byte("PUB away."))
		}
		return data
	}
	a.db = c.openWith(jetStream(c, link.connect(c.T)))
	_, a.local = localBucket(c, kv.Config{}, kv.PutOp("k", nil))
	a.reset()
	return a
}

func (a *adminTest) reset() {
	for _, name := range []string{"b", "B"} {
		if err := a.db.DeleteBucket(a.ctx, name); err != nil {
			require.ErrorIs(a, err, kv.ErrBucketNotFound)
		}
	}
	a.b = a.ensure(a.db, kv.Config{})
	require.NoError(a, errOf(a.b.Apply(a.ctx, kv.PutOp("k", nil), kv.DeleteOp("deleted"))))
	time.Sleep(time.Second)
}

// streams describes the state of the server.
func (a *adminTest) streams() (all []string) {
	for info := range a.plain.ListStreams(a.ctx).Info() {
		all = append(all, fmt.Sprint(info.Config.Name, info.Config.MaxMsgsPerSubject, info.State.Msgs))
	}
	return all
}

// changes returns calls that each change the result of streams.
func (a *adminTest) changes() map[string]func(context.Context) error {
	added, deeper := kv.Config{Bucket: "B"}, kv.Config{Bucket: "b", History: 2}
	export := exportOf(a, a.local)
	return map[string]func(context.Context) error{
		"CreateBucket":         func(ctx context.Context) error { return errOf(a.db.CreateBucket(ctx, added)) },
		"EnsureBucket":         func(ctx context.Context) error { return errOf(a.db.EnsureBucket(ctx, added)) },
		"CreateOrUpdateBucket": func(ctx context.Context) error { return errOf(a.db.CreateOrUpdateBucket(ctx, added)) },
		"UpdateBucket":         func(ctx context.Context) error { return errOf(a.db.UpdateBucket(ctx, deeper)) },
		"DeleteBucket":         func(ctx context.Context) error { return a.db.DeleteBucket(ctx, "b") },
		"Import":               func(ctx context.Context) error { return errOf(a.db.Import(ctx, strings.NewReader(export))) },
		"Move":                 func(ctx context.Context) error { return natskv.Move(ctx, a.db, a.local) },
		"Erase":                func(ctx context.Context) error { return errOf(a.b.Erase(ctx, "k", 1)) },
		"PurgeDeletes":         func(ctx context.Context) error { return a.b.PurgeDeletes(ctx, 0) },
		"Put":                  func(ctx context.Context) error { return errOf(a.b.Put(ctx, "new", nil)) },
		"Apply":                func(ctx context.Context) error { return errOf(a.b.Apply(ctx, twoPuts()...)) },
	}
}

// The context of each call expires during each of its round trips.
func TestClusterContextErrorMeansUnchanged(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		a := newAdminTest(c)
		before := a.streams()
		for name, change := range a.changes() {
			for timeout, done := roundTrip/4, false; !done; timeout += roundTrip {
				ctx, cancel := context.WithTimeout(c.ctx, timeout)
				err := change(ctx)
				cancel()
				time.Sleep(time.Second)
				switch {
				case errors.Is(err, context.DeadlineExceeded):
					require.Equal(c, before, a.streams(), "%s within %v", name, timeout)
					continue
				case err == nil:
					require.NotEqual(c, before, a.streams(), name)
					done = true
				default:
					require.ErrorIs(c, err, kv.ErrOutcomeUnknown, name)
				}
				a.reset()
			}
		}
	})
}

func TestClusterWaitsForHub(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		a := newAdminTest(c)
		calls := a.changes()
		calls["BucketNames"] = func(ctx context.Context) error { return errOf(a.db.BucketNames(ctx)) }
		calls["Export"] = func(ctx context.Context) error { return a.b.Export(ctx, io.Discard) }
		for name, call := range calls {
			a.away.Store(true)
			ctx, cancel := context.WithTimeout(c.ctx, time.Second)
			assert.ErrorIs(c, call(ctx), context.DeadlineExceeded, name)
			cancel()
			assert.NoError(c, errOf(a.b.Get(c.ctx, "k")), name)
			time.AfterFunc(15*time.Second, func() { a.away.Store(false) })
			require.NoError(c, call(c.ctx), name)
			a.reset()
		}

		a.away.Store(true)
		recreated := make(chan struct{})
		time.AfterFunc(time.Second, func() {
			defer close(recreated)
			assert.NoError(c, c.plain.DeleteKeyValue(c.ctx, "b"))
			assert.NoError(c, errOf(c.plain.CreateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "b"})))
			a.away.Store(false)
		})
		assert.ErrorIs(c, calls["Put"](c.ctx), kv.ErrBucketDeleted)
		<-recreated // the Put can fail as soon as the bucket is deleted
	})
}

// A wrong domain, or a request that the account does not import, is no reason to wait for ever.
func TestClusterReportsLastingLackOfResponders(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		js, err := jetstream.NewWithDomain(c.plain.Conn(), "typo")
		require.NoError(c, err)
		_, err = natskv.OpenCluster(c.ctx, js)
		assert.ErrorIs(c, err, jetstream.ErrJetStreamNotEnabled)
		assert.ErrorContains(c, err, `"typo"`)

		db := c.openDiverted("$JS.API.STREAM.NAMES", "nowhere")
		assert.ErrorIs(c, errOf(db.BucketNames(c.ctx)), nats.ErrNoResponders)
	})
}

// openDiverted returns a database that sends the requests for one subject to another.
func (c *clusterTest) openDiverted(from, to string) *kv.DB {
	link := &distantLink{server: c.server}
	link.EditRequests = func(data []byte) []byte { return bytes.ReplaceAll(data, []byte("PUB "+from), []byte("PUB "+to)) }
	return c.openWith(jetStream(c, link.connect(c.T)))
}

func TestClusterListsMissingStreams(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		db := c.openDiverted("$JS.API.STREAM.LIST", "list")
		for _, name := range []string{"a", "b", "c"} {
			require.NoError(c, errOf(db.CreateBucket(c.ctx, kv.Config{Bucket: name})))
		}
		pages := map[int]map[string]any{
			0: {"total": 4, "limit": 2, "missing": []string{"KV_a"}, "streams": []any{c.stream().CachedInfo()}},
			2: {"total": 4, "limit": 2, "missing": []string{"KV_c", "KV_deleted"}},
		}
		_, err := c.plain.Conn().Subscribe("list", func(m *nats.Msg) {
			var request struct{ Offset int }
			assert.NoError(c, json.Unmarshal(m.Data, &request))
			page, err := json.Marshal(pages[request.Offset])
			assert.NoError(c, err)
			assert.NoError(c, m.Respond(page))
		})
		require.NoError(c, err)
		names, err := db.Attached(c.ctx, func(kv.Config, func(string) bool) bool { return true })
		require.NoError(c, err)
		assert.Equal(c, []string{"a", "b", "c"}, names)
	})
}

// A member of a cluster can deny a stream that another one has just created.
func TestNewBucketIsOpenedThroughAMemberThatLags(t *testing.T) {
	const forever = 1000
	for denials, want := range map[int64]error{3: nil, forever: kv.ErrBucketNotFound} {
		onCluster(t, func(c *clusterTest) {
			var remaining atomic.Int64
			link := &distantLink{server: c.server}
			link.EditRequests = func(data []byte) []byte {
				const info, otherInfo = "STREAM.INFO.KV_b ", "STREAM.INFO.KV_x "
				if bytes.Contains(data, []byte("STREAM.CREATE.KV_b ")) {
					remaining.Store(denials)
				}
				if bytes.Contains(data, []byte(info)) && remaining.Add(-1) >= 0 {
					return bytes.ReplaceAll(data, []byte(info), []byte(otherInfo))
				}
				return data
			}
			db := c.openWith(jetStream(c, link.connect(c.T)))
			require.ErrorIs(c, errOf(db.EnsureBucket(c.ctx, kv.Config{Bucket: "b"})), want)
			require.Less(c, denials-remaining.Load(), int64(30), "requests")
		})
	}
}
