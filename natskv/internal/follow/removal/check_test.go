package removal

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

var seeds = flag.Uint64("seeds", 60, "the number of random scenarios")

func randomScenario(seed uint64) scenario {
	random := rand.New(rand.NewPCG(seed, 1))
	oneOf := func(values ...int) int { return values[random.IntN(len(values))] }
	return scenario{
		keys:     oneOf(SmallBucket/2, 3*SmallBucket),
		depth:    oneOf(1, 3, 4),
		partial:  random.IntN(3) == 0,
		listFits: random.IntN(4) == 0,
		lagging:  random.IntN(2) == 0,
		writes:   oneOf(0, 0, 1, 4),
		expiring: oneOf(0, 0, 1, 4),
		late:     time.Duration(oneOf(0, 10, 200)) * halfTrip,
		purges:   oneOf(0, 1, 4),
		hints:    random.IntN(2) == 0,
		failures: random.IntN(4) == 0,
	}
}

// forEachScenario runs a test on the models of random scenarios.
func forEachScenario(t *testing.T, test func(*testing.T, *model)) {
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := randomScenario(seed)
				t.Logf("%+v", s)
				test(t, newModel(t, s, seed))
			})
		})
	}
}

// purgeSome purges n keys that have a value.
func (m *model) purgeSome(n int) {
	for range n {
		m.purge(keyOf(m.random.IntN(m.liveKeys())))
	}
}

// check repeats a check until no request fails, each time with the finder of a new session.
func (m *model) check(thorough bool) {
	for {
		err := m.finder.Check(m.t.Context(), thorough)
		if !errors.Is(err, errInjected) {
			require.NoError(m.t, err)
			return
		}
		m.finder = New(m, m, m.options)
	}
}

// refresh makes a thorough check, which must find every earlier removal.
func (m *model) refresh() {
	earlier := m.removedRevisions()
	m.check(true)
	require.Empty(m.t, RevisionsOf(m.Engine().HeldAt(earlier...)), "removed before the check")
}

// The model also fails if a check removes a revision that the stream holds.
func TestThoroughCheckFindsEveryEarlierRemoval(t *testing.T) {
	forEachScenario(t, func(t *testing.T, m *model) {
		for range 5 {
			for range m.random.IntN(20) {
				m.advance()
			}
			m.purgeSome(m.random.IntN(3))
			m.options.Audit.Due = m.random.IntN(20) == 0
			if m.random.IntN(3) == 0 {
				m.check(false)
			}
			m.refresh()
		}
	})
}

func TestBackgroundChecksConverge(t *testing.T) {
	forEachScenario(t, func(t *testing.T, m *model) {
		for range 3 {
			m.purgeSome(m.random.IntN(3))
			m.check(false)
		}
		m.quiet = true
		for range 2 {
			time.Sleep(checkInterval)
			m.check(false)
		}
		require.Equal(t, m.heldRevisions(), RevisionsOf(slices.Collect(m.Engine().Held(0))))
	})
}

// A late server holds two expired revisions that a write has dropped from the local bucket.
func TestExpiredRevisionsInAFullHistoryHideNoPurge(t *testing.T) {
	for _, s := range []scenario{{keys: 8}, {keys: 8, partial: true}, {keys: 4 * SmallBucket}} {
		synctest.Test(t, func(t *testing.T) {
			s.depth = 4
			s.late = time.Hour
			m := newModel(t, s, 0)
			for _, ttl := range []time.Duration{0, time.Second, time.Second, 0} {
				m.write(s.keys, store.Put, ttl)
			}
			m.refresh()
			time.Sleep(2 * time.Second)
			m.write(s.keys, store.Put, 0)
			m.purge(keyOf(2))
			time.Sleep(time.Second)
			m.refresh()

			scans := m.scans
			m.refresh()
			assert.Equal(t, scans, m.scans, "the overdue messages cause no further scan")
		})
	}
}

// With hot keys or a lagging member a search can give up, so the mean of several runs counts.
func TestTrafficFollowsTheChanges(t *testing.T) {
	const runs, small, factor = 4, 2 * SmallBucket, 16
	for name, s := range map[string]scenario{
		"quiet":          {depth: 1},
		"hints":          {depth: 3, hints: true},
		"writes":         {depth: 1, writes: 1},
		"lagging-member": {depth: 1, writes: 1, lagging: true},
		"late-expiry":    {depth: 1, expiring: 1, late: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			traffic := func(keys int) (total int) {
				synctest.Test(t, func(t *testing.T) {
					s.keys = keys
					m := newModel(t, s, 0)
					for range runs {
						m.purgeSome(2)
						m.refresh()
					}
					total = m.traffic
				})
				return total
			}
			assert.Less(t, traffic(factor*small), 3*traffic(small))
		})
	}
}

func TestBurstOfRemovalsTakesFewRequests(t *testing.T) {
	for _, partial := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := newModel(t, scenario{keys: 16 * SmallBucket, depth: 1, partial: partial}, 0)
			for _, key := range m.deleted {
				m.purge(key)
			}
			m.refresh()
			assert.Less(t, m.traffic, 20*requestCost)
		})
	}
}

func TestBackgroundCheckDoesNotScanDuringPurgeDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, scenario{keys: 16 * SmallBucket, depth: 1, purges: 8}, 0)
		m.check(false)
		assert.NotEmpty(t, m.deleted, "the purges outlast the check")
		assert.Zero(t, m.scans)
	})
}
