package proof

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// A session is what the model knows of a key of a listing's snapshot.
type session struct {
	revision uint64    // in the snapshot
	first    time.Time // when that revision expires
	deadline time.Time // of the newest value
	lapsed   bool      // the key has had no value at some time
}

// isListed reports whether a listing that reaches the key now yields it.
func (s *session) isListed() bool {
	now := time.Now()
	return now.Before(s.first) || !s.lapsed && now.Before(s.deadline)
}

// TestListingsOutlastTTL renews, abandons, deletes and recreates keys in the body of a slow loop. The
// loop yields the keys whose revision in the snapshot is valid, or that had a value throughout.
func TestListingsOutlastTTL(t *testing.T) {
	for i := range testsize.Pick[uint64](30, 300) {
		seed := *seed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			apitest.Everywhere(t, func(t *testing.T, db *kv.DB) { listBesideRenewals(t, db, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func listBesideRenewals(t *testing.T, db *kv.DB, r *rand.Rand) {
	const (
		keys = 24
		step = time.Second
		ttl  = 3*step + step/2 // no step falls on a deadline
	)
	cfg := kv.Config{Bucket: "sessions", History: uint8(1 + r.IntN(3)), LimitMarkerTTL: time.Duration(r.IntN(2)) * time.Minute}
	var opts []kv.PutOption
	if r.IntN(2) == 0 {
		cfg.TTL = ttl
	} else {
		opts = append(opts, kv.KeyTTL(ttl))
	}
	ctx, b := t.Context(), apitest.NewBucket(t, db, cfg)
	name := func(i int) string { return fmt.Sprintf("s.%02d", i) }
	put := func(i int) uint64 {
		revision, err := b.PutString(ctx, name(i), "v", opts...)
		require.NoError(t, err)
		return revision
	}
	sessions := make([]session, keys)
	for i := range sessions {
		sessions[i] = session{revision: put(i), first: time.Now().Add(ttl), deadline: time.Now().Add(ttl)}
	}
	work := func() {
		time.Sleep(step)
		for i := range sessions {
			s := &sessions[i]
			s.lapsed = s.lapsed || time.Now().After(s.deadline)
			switch n := r.IntN(40); {
			case n == 0:
				_, err := b.Delete(ctx, name(i))
				require.NoError(t, err)
				s.lapsed = true
			case n < 22:
				put(i)
				s.deadline = time.Now().Add(ttl)
			}
		}
	}

	next := 0 // the first key that the loop has not passed
	requireOmitted := func(until string) {
		for ; next < keys && name(next) < until; next++ {
			require.False(t, sessions[next].isListed(), "%s is missing", name(next))
		}
	}
	for e, err := range entriesOrKeys(t, b, r.IntN(2) == 0) {
		require.NoError(t, err)
		requireOmitted(e.Key)
		require.True(t, sessions[next].isListed(), "%s has expired", e.Key)
		require.Contains(t, []uint64{0, sessions[next].revision}, e.Revision)
		next++
		work()
	}
	requireOmitted("t")
}

// entriesOrKeys returns Entries, or Keys in the form of entries.
func entriesOrKeys(t *testing.T, b *kv.Bucket, entries bool) iter.Seq2[kv.Entry, error] {
	if entries {
		return b.Entries(t.Context(), ">")
	}
	return func(yield func(kv.Entry, error) bool) {
		for key, err := range b.Keys(t.Context(), ">") {
			if !yield(kv.Entry{Key: key}, err) {
				return
			}
		}
	}
}
