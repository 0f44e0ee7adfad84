package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

const (
	serverLimit  = "jetstream { store_dir: $STORE, max_file: 2MB }"
	accountLimit = `no_auth_user: app
		accounts { APP { jetstream { max_file: 2MB }, users: [{ user: app, password: app }] } }`

	// room is the space that a nearly full server has left, and the size of a message of ballast.
	room = 8 << 10

	// An order is a commit of orderLines new keys. maxOrders of them need several times room.
	orderLines, maxOrders = 20, 20
)

// TestHistoriesOnFullServers is TestHistories for servers that run out of space. With one replica, a
// commit with an unknown outcome may be torn. No other commit may.
func TestHistoriesOnFullServers(t *testing.T) {
	t.Parallel()
	shortages := []struct {
		name, config string
		servers      int
		inject       func(*run)
	}{
		{"account", accountLimit, 1, exhaustLimit},
		{"account", accountLimit, 3, exhaustLimit},
		{"server", serverLimit, 1, exhaustLimit},
		{"server", serverLimit, 3, exhaustLimit},
		{"leader-disk", "", 1, exhaustDiskOfLeader},
		{"leader-disk", "", 3, exhaustDiskOfLeader},
		{"member-disk", "", 3, func(r *run) { r.exhaustDisk(r.Nodes[r.member()]) }},
	}
	for round := range uint64(*rounds) {
		seed := *seed + round
		for i, s := range shortages {
			t.Run(fmt.Sprintf("%s/R%d/seed=%d", s.name, s.servers, seed), func(t *testing.T) {
				r := startRun(t, startNetwork(t, s.servers, s.config), kv.Config{Bucket: "b"}, seed*uint64(len(shortages))+uint64(i))
				r.history.mayTear = s.servers == 1
				r.mayBeFull.Store(true)
				r.awaitProgress(r.sites...)
				s.inject(r)
				r.awaitProgress(r.sites...)
				r.check()
			})
		}
	}
}

// exhaustLimit lets another stream on the bucket's leader take all storage. It then frees a little,
// which orders take.
func exhaustLimit(r *run) {
	var ballast jetstream.Stream
	eventually(r.t, func(ctx context.Context) (err error) {
		ballast, err = r.js.CreateStream(ctx, jetstream.StreamConfig{Name: "ballast"})
		return err
	})
	if len(r.Nodes) > 1 {
		r.moveLeader(ballast.CachedInfo().Cluster.Leader)
	}
	eventually(r.t, func(ctx context.Context) (err error) {
		for err == nil {
			_, err = r.js.Publish(ctx, "ballast", make([]byte, room))
		}
		if _, isRejected := errors.AsType[*jetstream.APIError](err); isRejected {
			return nil
		}
		return err
	})
	const firstKept = 3 // the last message can have exceeded the limit, so two are removed
	eventually(r.t, func(ctx context.Context) error { return ballast.Purge(ctx, jetstream.WithPurgeSequence(firstKept)) })
	keys := r.placeOrders()
	eventually(r.t, func(ctx context.Context) error { return ballast.Purge(ctx) })
	r.readOrders(keys)
}

// moveLeader makes a server the leader of the bucket.
func (r *run) moveLeader(name string) {
	request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, name)
	eventually(r.t, func(ctx context.Context) error {
		if r.info(r.t, r.bucket).Cluster.Leader == name {
			return nil
		}
		_, err := r.js.Conn().RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN.KV_"+r.bucket, request)
		return errors.Join(err, errors.New("another server leads"))
	})
}

func exhaustDiskOfLeader(r *run) {
	r.history.mayForget = len(r.Nodes) > 1
	r.exhaustDisk(r.Nodes[r.leader(r.t, r.bucket)])
}

// exhaustDisk lets orders fill the disk of a server, and then restarts it with space.
func (r *run) exhaustDisk(n *loopback.Node) {
	fillDisk(r.t, n, room+r.random.Int64N(room))
	keys := r.placeOrders()
	n.Kill()
	require.NoError(r.t, n.Start(patient(r.t)))
	r.readOrders(keys)
}

func fillDisk(t *testing.T, n *loopback.Node, room int64) {
	err := n.FillDisk(room)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("needs the built-in server on Linux")
	}
	require.NoError(t, err)
}

// placeOrders commits orders until one fails, and returns their keys. A cluster can continue without
// its full server, but a single server must fail.
func (r *run) placeOrders() (keys []string) {
	c, b := r.newClient("orders"), r.sites[0].bucket
	for order := range maxOrders {
		lines := keysOf(fmt.Sprint("order.", order), orderLines)
		keys = append(keys, lines...)
		ctx, cancel := context.WithTimeout(r.t.Context(), callTimeout)
		err := c.transact(ctx, b, func(a *attempt) error {
			for _, key := range lines {
				a.put(key, 0)
			}
			return nil
		})
		if err == nil { // now, because a restart can store the rest of a torn batch
			_ = c.transact(ctx, b, readAll(lines)) // the history has the result
		}
		cancel()
		if err != nil {
			r.t.Logf("order %d: %v", order, err)
			return keys
		}
	}
	require.Greater(r.t, len(r.Nodes), 1, "the server has never been full")
	return keys
}

func (r *run) readOrders(keys []string) { r.untilSuccess(r.sites[0], readAll(keys)) }

func readAll(keys []string) func(*attempt) error {
	return func(a *attempt) error {
		for _, key := range keys {
			a.getOrAbsent(key)
		}
		return nil
	}
}

// The leader of a quiet bucket acknowledges a batch, fails to flush its last write, and forgets that
// write. No other write deposes it, so the databases must ask it to step down.
//
// If that server is elected again, readers see its half. A loaded machine can cause an election at
// any time, so the test accepts half a batch after that election, and only then.
func TestNoReaderSeesTheHalfBatchOfAFullLeader(t *testing.T) {
	t.Parallel()
	c, ctx, cfg := startNetwork(t, 3), patient(t), kv.Config{Bucket: "b"}
	writer := ensureBucket(t, open(t, c.js), cfg)
	earlier := ensureBucket(t, open(t, connect(t, c.URL(1))), cfg)
	full := c.leader(t, cfg.Bucket)
	elections := func() int { return strings.Count(c.Nodes[full].Log(), "new stream leader for '$G > KV_b'") }
	await(t, "the leader has logged its election", func() bool { return elections() > 0 })
	before := elections()
	isElectedAgain := func() bool { return elections() > before }
	isDeposed := func() bool { return c.leader(t, cfg.Bucket) != full || isElectedAgain() }
	fillDisk(t, c.Nodes[full], 100_000)

	keys := keysOf("price", 8)
	var ops []kv.Op
	for _, key := range keys[:len(keys)-1] {
		ops = append(ops, kv.PutOp(key, nil))
	}
	ops = append(ops, kv.PutOp(keys[len(keys)-1], make([]byte, 200_000))) // the log of Raft compresses it
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() { _, _ = writer.Apply(ctx, ops...) }) // it waits for its cache, and its outcome may be unknown
	await(t, "the leader has forgotten the last write", func() bool {
		return c.info(t, cfg.Bucket).State.LastSeq == uint64(len(keys)-1) || isDeposed()
	})

	later := open(t, connect(t, c.URL(2)), natskv.FreshReads())
	var sawPart atomic.Bool
	count := func(ctx context.Context, b *kv.Bucket) (seen []string, err error) {
		_, err = b.Transact(ctx, func(tx *kv.Tx) error {
			seen = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return errorOf(tx.Get(key)) != nil })
			if 0 < len(seen) && len(seen) < len(keys) {
				sawPart.Store(true)
			}
			return nil
		})
		return seen, err
	}
	var readers sync.WaitGroup
	for _, read := range []func(context.Context) error{
		func(ctx context.Context) error { return errorOf(count(ctx, earlier)) },
		func(ctx context.Context) error { return errorOf(later.Bucket(ctx, cfg.Bucket)) },
	} {
		readers.Go(func() {
			for !isDeposed() {
				brief, cancel := context.WithTimeout(ctx, 2*time.Second)
				err := read(brief)
				cancel()
				if errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), "disk is full") {
					return
				}
			}
			t.Log("the leader was deposed before an error named the cause")
		})
	}
	readers.Wait()
	writing.Wait() // after an early election, the batch may not be stored yet

	for _, b := range []*kv.Bucket{writer, earlier, ensureBucket(t, later, cfg)} {
		seen, err := count(ctx, b)
		require.NoError(t, err)
		assert.NotEmpty(t, seen)
	}
	if sawPart.Load() {
		t.Log("a reader has seen half of the batch")
		await(t, "the full server has logged another election", isElectedAgain)
	}
}
