package natstest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/natskv"
)

const shortRoundTrip = 4 * time.Millisecond

// nearby returns the bucket b in a new database that is shortRoundTrip away from a server.
func (c *clusterTest) nearby(s nats.InProcessConnProvider, cfg kv.Config) *kv.Bucket {
	c.Helper()
	link := &distantLink{server: s}
	nc := link.connect(c.T)
	link.Delay(shortRoundTrip / 2)
	return c.ensure(c.openWith(jetStream(c, nc)), cfg)
}

// Listing transactions check for removals before each send, which must not starve them.
func TestClusterListingsProgressBesideRemovals(t *testing.T) {
	for _, evict := range []bool{true, false} {
		t.Run(fmt.Sprint("evict=", evict), func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				remover := c.nearby(c.server, kv.Config{MaxBytes: 1 << 14, Evict: evict})
				run, stop := background(c)
				defer stop()
				for writer := range 2 {
					run(func(ctx context.Context) {
						for n := 0; ctx.Err() == nil; n++ {
							key := fmt.Sprintf("filler.%d.%d", writer, n)
							revision, _ := remover.Put(ctx, key, make([]byte, 1000))
							if !evict {
								_, _ = remover.Erase(ctx, key, revision)
							}
						}
					})
				}
				b := c.nearby(c.server, kv.Config{})
				time.Sleep(20 * shortRoundTrip)
				for range 10 {
					began := time.Now()
					require.NoError(c, errOf(b.Transact(c.ctx, moveFirst)))
					assert.Less(c, time.Since(began), 3*time.Second)
				}
			})
		})
	}
}

// Each transfer lists all accounts, while another key is overwritten.
func TestClusterOnEmbeddedServerKeepsSum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const accounts, processes, rounds = 5, 3, 15
		c := &clusterTest{T: t, ctx: t.Context()}
		s := natskv.NewServer(kv.New())
		t.Cleanup(s.Close)
		first := c.nearby(s, kv.Config{})
		for i := range accounts {
			c.put(first, fmt.Sprint("account.", i), "100")
		}
		run, stop := background(c)
		defer stop()
		for range 4 {
			run(func(ctx context.Context) {
				for ctx.Err() == nil {
					_, _ = first.Put(ctx, "hot", nil)
				}
			})
		}
		transfer := func(tx *kv.Tx, from, to int) error {
			var balances []int
			sum := 0
			for e, err := range tx.Entries("account.*") {
				n, invalid := strconv.Atoi(string(e.Value))
				if err := errors.Join(err, invalid); err != nil {
					return err
				}
				balances = append(balances, n)
				sum += n
			}
			assert.Equal(t, 100*accounts, sum)
			return errors.Join(
				tx.PutString(fmt.Sprint("account.", from), strconv.Itoa(balances[from]-7)),
				tx.PutString(fmt.Sprint("account.", to), strconv.Itoa(balances[to]+7)))
		}
		var workers sync.WaitGroup
		for i := range processes {
			b := c.nearby(s, kv.Config{})
			workers.Go(func() {
				for n := range rounds {
					_, err := b.Transact(c.ctx, func(tx *kv.Tx) error { return transfer(tx, n%accounts, (n+1+i)%accounts) })
					assert.NoError(t, err)
				}
			})
		}
		workers.Wait()
	})
}

func TestClusterRefusalIsNotImplementedInHTTP(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		h := &kvhttp.Handler{Bucket: c.bucket(kv.Config{})}
		response := httptest.NewRecorder()
		h.ServeHTTP(response, httptest.NewRequest(http.MethodPut, "/"+strings.Repeat("k", 3900), nil))
		assert.Equal(c, http.StatusNotImplemented, response.Code)
	})
}
