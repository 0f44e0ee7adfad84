// Package pastmodel tests reads of the past. It plays random histories on buckets with random
// settings, keeps a complete record of them, and then asks about every revision. Each answer must
// be true or kv.ErrHistoryTrimmed, and a local database must not refuse a value that it retains.
// Only tests import this package.
package pastmodel

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// minShare returns the share of the questions that a call must answer. Without it, a bucket that
// refuses everything would pass. The shares are low because the histories lose much on purpose.
func minShare(call string) float64 {
	if call == "EntriesAt" {
		return 0.1 // any lost revision can make a listing incomplete
	}
	return 0.2
}

// A Handover takes the bucket that a history was written to, and returns the database to ask.
type Handover func(written *kv.Bucket) *kv.DB

// A Place is where histories are written and asked about.
type Place struct {
	// Open returns an empty database. It is called in a synctest bubble, once for each history.
	// Run closes the databases.
	Open func(t *testing.T) (*kv.DB, Handover)

	// ReadOnly says that the database to ask rejects writes and transactions.
	ReadOnly bool

	// Exact says that a key can always go back if its value of that time is retained.
	Exact bool

	// EvictionLag is how long reads can return an evicted key.
	EvictionLag time.Duration
}

// Run tests the histories of the first seeds. It reports the first that has a wrong answer, without
// the steps that do not contribute to it.
func Run(t *testing.T, place Place, seeds uint64) {
	asked, answered := map[string]float64{}, map[string]float64{} // in histories, or crowds would prevail
	var failed []uint64
	for seed := range seeds {
		x := place.examine(t, drawScript(seed))
		for call := range x.asked {
			asked[call]++
			answered[call] += float64(x.answered[call]) / float64(x.asked[call])
		}
		if x.wrong != "" {
			failed = append(failed, seed)
		}
	}
	for _, call := range slices.Sorted(maps.Keys(asked)) {
		share := answered[call] / asked[call]
		t.Logf("%s answers %.0f%% of the questions about a history", call, 100*share)
		assert.GreaterOrEqual(t, share, minShare(call), "%s refuses too often", call)
	}
	if len(failed) > 0 {
		shortest := place.shorten(t, drawScript(failed[0]))
		t.Errorf("%d of %d histories have a wrong answer. Seed %d: %v\n%s",
			len(failed), seeds, failed[0], shortest, place.examine(t, shortest).wrong)
	}
}

func (p Place) examine(t *testing.T, s script) *exam {
	x := &exam{place: p, keys: s.keys, asked: map[string]int{}, answered: map[string]int{}}
	synctest.Test(t, func(t *testing.T) {
		first, handOver := p.Open(t)
		defer first.Close()
		written, err := first.CreateBucket(t.Context(), s.config)
		require.NoError(t, err)
		x.t = t
		x.record = play(t, first, written, s, p)

		second := handOver(written)
		defer second.Close()
		x.bucket, err = second.Bucket(t.Context(), bucketName)
		require.NoError(t, err)
		x.askAll()
	})
	return x
}

// shorten removes steps from a script as long as it still has a wrong answer. It tries long runs
// first, and gives up after maxAttempts, because a crowd may need hundreds of steps.
func (p Place) shorten(t *testing.T, s script) script {
	const maxAttempts = 200
	attempts := 0
	for run := len(s.steps) / 2; run > 0; run /= 2 {
		for i := len(s.steps) - run; i >= 0 && attempts < maxAttempts; i -= run {
			attempts++
			shorter := s
			shorter.steps = slices.Delete(slices.Clone(s.steps), i, i+run)
			if p.examine(t, shorter).wrong != "" {
				s = shorter
			}
		}
	}
	return s
}
