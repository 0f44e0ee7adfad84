package natstest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/proxy"
)

// A groupTest stages a shared commit. In round trips after it begins:
//
//	0   an opener begins, and the participants a moment later; each looks for removals
//	1   the opener is sent alone, and the participants wait for it
//	2   the group is sent
//	3   its response arrives
type groupTest struct {
	*clusterTest
	link    *lossyLink
	db      *kv.DB
	b       *kv.Bucket
	began   time.Time
	running sync.WaitGroup
}

// A groupParticipant is a transaction that writes its key, with its results.
type groupParticipant struct {
	key      string
	cancel   context.CancelFunc
	calls    int
	revision uint64
	err      error
	took     time.Duration
}

func onGroup(t *testing.T, test func(g *groupTest)) {
	onCluster(t, func(c *clusterTest) {
		g := &groupTest{clusterTest: c}
		g.link, g.db, g.b = c.lossy(kv.Config{History: 5, LimitMarkerTTL: time.Second})
		time.Sleep(time.Second)
		g.began = time.Now()
		g.start("opener", nil)
		test(g)
	})
}

// start starts a transaction that reads KEY and KEY.limit, writes KEY, and then calls more.
func (g *groupTest) start(key string, more func(*kv.Tx) error) *groupParticipant {
	ctx, cancel := context.WithCancel(g.ctx)
	m := &groupParticipant{key: key, cancel: cancel}
	g.running.Go(func() {
		m.revision, m.err = g.b.Transact(ctx, func(tx *kv.Tx) error {
			m.calls++
			_, _ = tx.Get(key) // absent keys are premises too
			_, _ = tx.Get(key + ".limit")
			if err := tx.PutString(key, "v"); err != nil || more == nil {
				return err
			}
			return more(tx)
		})
		m.took = time.Since(g.began)
	})
	time.Sleep(time.Millisecond)
	return m
}

func (g *groupTest) at(roundTrips float64) {
	time.Sleep(time.Until(g.began.Add(time.Duration(roundTrips * float64(roundTrip)))))
}

// storedOnce checks that each participant has succeeded in its first attempt, with its own
// revision.
func (g *groupTest) storedOnce(participants ...*groupParticipant) {
	g.Helper()
	g.running.Wait()
	for _, m := range participants {
		require.NoError(g, m.err, m.key)
		assert.Equal(g, 1, m.calls, m.key)
		history, err := g.b.History(g.ctx, m.key)
		require.NoError(g, err)
		require.Len(g, history, 1, m.key)
		assert.Equal(g, history[0].Revision, m.revision, m.key)
	}
}

// shared is storedOnce for participants of one batch.
func (g *groupTest) shared(participants ...*groupParticipant) {
	g.Helper()
	g.storedOnce(participants...)
	batches := map[string]bool{}
	for _, m := range participants {
		stored, err := g.stream().GetMsg(g.ctx, m.revision)
		require.NoError(g, err)
		batches[stored.Header.Get("Nats-Batch-Id")] = true
	}
	assert.Len(g, batches, 1)
	assert.NotContains(g, batches, "")
}

func (g *groupTest) failed(m *groupParticipant, want error) {
	g.Helper()
	assert.ErrorIs(g, m.err, want)
	assert.ErrorIs(g, errOf(g.plainBucket().Get(g.ctx, m.key)), jetstream.ErrKeyNotFound)
}

func TestClusterGroupGivesEachParticipantItsRevisions(t *testing.T) {
	onGroup(t, func(g *groupTest) {
		a := g.start("a", nil)
		two := g.start("b", func(tx *kv.Tx) error {
			_, _ = tx.Get("third")
			return tx.Put("second", nil)
		})
		c := g.start("c", nil)
		g.shared(a, c)
		assert.Equal(g, []uint64{2, 4, 5}, []uint64{a.revision, two.revision, c.revision})
		assert.Equal(g, 3*roundTrip, c.took)
	})
}

func TestClusterGroupExcludesDependentTransactions(t *testing.T) {
	for name, sees := range map[string]func(*kv.Tx) bool{
		"key":     func(tx *kv.Tx) bool { return errOf(tx.Get("x.a")) == nil },
		"history": func(tx *kv.Tx) bool { return errOf(tx.History("x.a")) == nil },
		"range": func(tx *kv.Tx) bool {
			for range tx.Keys("x.*") {
				return true
			}
			return false
		},
	} {
		t.Run(name, func(t *testing.T) {
			onGroup(t, func(g *groupTest) {
				var seen bool
				a := g.start("x.a", nil)
				reader := g.start("reader", func(tx *kv.Tx) error {
					seen = sees(tx)
					return nil
				})
				g.shared(a, g.start("c", nil))
				require.NoError(g, reader.err)
				assert.True(g, seen)
			})
		})
	}
}

func TestClusterGroupRepeatsOnlyTheParticipantWithAConflict(t *testing.T) {
	onGroup(t, func(g *groupTest) {
		a, b, c := g.start("a", nil), g.start("b", nil), g.start("c", nil)
		g.at(2.2)
		mustPut(g, g.plainBucket(), "b.limit", "0")
		g.storedOnce(a, c)
		require.NoError(g, b.err)
		assert.Equal(g, 2, b.calls)
		assert.EqualValues(g, 5, g.lastRevision())
	})
}

func TestClusterGroupKeepsAnErrorToItsParticipant(t *testing.T) {
	for name, c := range map[string]struct {
		headers map[string][]string
		want    error
	}{
		"found by the database": {map[string][]string{"Nats-Other": {"x"}}, errors.ErrUnsupported},
		"found by the server":   {map[string][]string{"Long": {strings.Repeat("x", 1<<16-60)}}, kv.ErrValueTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			onGroup(t, func(g *groupTest) {
				first := g.start("a", nil)
				bad := g.start("b", func(tx *kv.Tx) error { return tx.Put("b", nil, kv.Headers(c.headers)) })
				last := g.start("c", nil)
				g.storedOnce(first, last)
				g.failed(bad, c.want)
				assert.Less(g, last.took, 30*roundTrip)
			})
		})
	}
}

func TestClusterGroupOutlastsACancelledParticipant(t *testing.T) {
	for name, stage := range map[string]func(g *groupTest, hasty *groupParticipant, others ...*groupParticipant){
		"while it waits": func(g *groupTest, hasty *groupParticipant, others ...*groupParticipant) {
			g.at(1.5)
			hasty.cancel()
			g.shared(others...)
			g.failed(hasty, context.Canceled)
			assert.Less(g, hasty.took, 2*roundTrip)
		},
		"before a success": func(g *groupTest, hasty *groupParticipant, others ...*groupParticipant) {
			g.at(2.2)
			hasty.cancel()
			g.shared(append(others, hasty)...)
		},
		"before a rejection": func(g *groupTest, hasty *groupParticipant, others ...*groupParticipant) {
			g.at(2.2)
			hasty.cancel()
			mustPut(g, g.plainBucket(), "unrelated", "")
			g.storedOnce(others...)
			g.failed(hasty, context.Canceled)
		},
		"with lost requests": func(g *groupTest, hasty *groupParticipant, others ...*groupParticipant) {
			g.at(1.8)
			g.link.writes.Store(true)
			g.at(2.2)
			hasty.cancel()
			g.at(50)
			g.link.writes.Store(false)
			g.shared(others...)
			assert.ErrorIs(g, hasty.err, kv.ErrOutcomeUnknown)
			assert.Less(g, hasty.took, time.Second+3*roundTrip)
		},
		"with late responses": func(g *groupTest, hasty *groupParticipant, others ...*groupParticipant) {
			g.at(2.2)
			g.link.Hold(proxy.Responses)
			hasty.cancel()
			g.at(50)
			g.link.Release()
			g.shared(others...)
			assert.ErrorIs(g, hasty.err, kv.ErrOutcomeUnknown)
			assert.NotErrorIs(g, hasty.err, context.Canceled)
		},
	} {
		for position := range 2 { // the first is the leader
			t.Run(fmt.Sprint(name, "/", position), func(t *testing.T) {
				onGroup(t, func(g *groupTest) {
					m := []*groupParticipant{g.start("a", nil), g.start("b", nil), g.start("c", nil)}
					stage(g, m[position], m[1-position], m[2])
				})
			})
		}
	}
}

// The batch arrives after a deadline of one participant, which must then check for a limit marker.
func TestClusterGroupWithAnExpiringKey(t *testing.T) {
	onGroup(t, func(g *groupTest) {
		g.running.Wait()
		g.put(g.b, "lock", "old", kv.KeyTTL(time.Second))
		g.began = time.Now()
		g.start("opener", nil)
		a := g.start("a", nil)
		renewal := g.start("b", func(tx *kv.Tx) error {
			_, _ = tx.Get("third")
			return tx.PutString("lock", "new")
		})
		c := g.start("c", nil)
		g.at(1.8)
		g.link.Hold(proxy.Requests)
		g.at(20)
		g.link.Release()
		g.storedOnce(a, c)
		require.NoError(g, renewal.err)
		assert.Equal(g, "new", g.values(g.b)["lock"])
	})
}

func TestClusterCloseStopsAGroupAndItsLane(t *testing.T) {
	onGroup(t, func(g *groupTest) {
		a, b := g.start("a", nil), g.start("b", nil)
		g.at(1.8)
		g.link.writes.Store(true)
		waiting := g.start("c", nil)
		g.at(5)
		require.NoError(g, g.db.Close())
		g.running.Wait()
		g.failed(a, kv.ErrOutcomeUnknown)
		g.failed(b, kv.ErrOutcomeUnknown)
		g.failed(waiting, kv.ErrClosed)
	})
}
