package natskvtest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

// A write that outlasts a loss is applied once, whichever direction has failed.
func TestWriteOutlastsLoss(t *testing.T) {
	for _, lose := range []func(*natskvtest.Link){(*natskvtest.Link).LoseRequests, (*natskvtest.Link).LoseResponses} {
		synctest.Test(t, func(t *testing.T) {
			b, link := instance(t, kv.New())
			lose(link)
			time.AfterFunc(5*time.Second, link.Restore)
			revisions, err := b.Apply(t.Context(), kv.PutOp("a", nil), kv.PutOp("b", nil))
			require.NoError(t, err)
			require.Equal(t, []uint64{1, 2}, revisions)
			next, err := b.Put(t.Context(), "c", nil)
			require.NoError(t, err)
			require.EqualValues(t, 3, next)
		})
	}
}

// takeTicket adds the key "ticket.N", where N counts the existing tickets. The listing needs a guard
// on the whole bucket, and so a turn.
func takeTicket(ctx context.Context, b *kv.Bucket, owner string) error {
	_, err := b.Transact(ctx, func(tx *kv.Tx) error {
		count := 0
		for _, err := range tx.Keys("ticket.>") {
			if err != nil {
				return err
			}
			count++
		}
		return errors.Join(tx.PutString(fmt.Sprint("ticket.", count), owner), tx.PutString("count", strconv.Itoa(count+1)))
	})
	return err
}

// takeTickets lets each instance take tickets, and checks that each call got exactly one.
func takeTickets(t *testing.T, instances []*kv.Bucket, pause func()) {
	const each = 12
	var running sync.WaitGroup
	var mu sync.Mutex
	outcomes := map[string]error{}
	for i, b := range instances {
		running.Go(func() {
			for n := range each {
				owner := fmt.Sprint(i, ".", n)
				err := takeTicket(t.Context(), b, owner)
				mu.Lock()
				outcomes[owner] = err
				mu.Unlock()
				pause()
			}
		})
	}
	running.Wait()
	tickets := map[string]int{}
	for e, err := range instances[0].Entries(t.Context(), "ticket.>") {
		require.NoError(t, err)
		tickets[string(e.Value)]++
	}
	for owner, err := range outcomes {
		if errors.Is(err, kv.ErrOutcomeUnknown) {
			assert.LessOrEqual(t, tickets[owner], 1, owner)
			continue
		}
		assert.NoError(t, err, owner)
		assert.Equal(t, 1, tickets[owner], owner)
	}
}

// Transactions of several instances stay serializable and are applied once, while links fail.
func TestInstancesWithFailingLinks(t *testing.T) {
	for seed := range testsize.Pick[uint64](1, 2) {
		synctest.Test(t, func(t *testing.T) {
			server := kv.New()
			var instances []*kv.Bucket
			ctx, stop := context.WithCancel(t.Context())
			var failing sync.WaitGroup
			for i := range uint64(3) {
				b, link := instance(t, server)
				instances = append(instances, b)
				random := rand.New(rand.NewPCG(seed, i))
				failing.Go(func() {
					for ctx.Err() == nil {
						time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
						[]func(){link.LoseRequests, link.LoseResponses}[random.IntN(2)]()
						time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
						link.Restore()
					}
				})
			}
			takeTickets(t, instances, func() { time.Sleep(100 * time.Millisecond) })
			stop()
			failing.Wait()
		})
	}
}

// Instances in other processes work against a server of a directory, as "kv serve" runs one.
func TestInstancesOverNetwork(t *testing.T) {
	dir, err := kv.Open(t.TempDir(), kv.SyncNever())
	require.NoError(t, err)
	defer dir.Close()
	server := natskv.NewServer(dir)
	server.AllowAnyone()
	defer server.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go server.Serve(l)
	var instances []*kv.Bucket
	for range 3 {
		nc, err := nats.Connect(l.Addr().String(), nats.Timeout(time.Minute))
		require.NoError(t, err)
		defer nc.Close()
		js, err := jetstream.New(nc)
		require.NoError(t, err)
		db, err := natskv.OpenCluster(t.Context(), js, natskv.FreshReads())
		require.NoError(t, err)
		defer db.Close()
		b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "seats"})
		require.NoError(t, err)
		instances = append(instances, b)
	}
	takeTickets(t, instances, func() {})
}
