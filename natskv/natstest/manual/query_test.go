package manual

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/typed"
)

type note struct {
	Tags []string
	Rank int
}

// The guide says that no writer can make an index wrong.
func TestIndexMatchesAListing(t *testing.T) {
	config := kv.Config{History: 4}
	inThreePlaces(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, config)
		compareWithListings(t, b, b)
	})
	t.Run("another process of a cluster", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			js := natskvtest.JetStream(t)
			compareWithListings(t, bucket(t, openCluster(t, js), config), bucket(t, openCluster(t, js), config))
		})
	})
}

func compareWithListings(t *testing.T, writer, reader *kv.Bucket) {
	ctx, r := t.Context(), rand.New(rand.NewPCG(1, 2))
	notes := typed.New[note](reader)
	byTag := notes.Map("note.>").Index(func(n note, add func(string, int)) {
		for _, tag := range n.Tags {
			add(tag, n.Rank)
		}
	})
	for step := range 400 {
		changeNotes(t, r, typed.New[note](writer))
		synctest.Wait() // for the cache of another process

		tag, from := randomTag(r), r.IntN(6)
		until := from + r.IntN(9)
		var want, got []typed.Row[note]
		for e, err := range notes.Entries(ctx, "note.>") {
			require.NoError(t, err)
			if slices.Contains(e.Value.Tags, tag) && from <= e.Value.Rank && e.Value.Rank < until {
				want = append(want, typed.Row[note]{Key: e.Key, Revision: e.Revision, Value: e.Value})
			}
		}
		slices.SortStableFunc(want, func(a, b typed.Row[note]) int { return cmp.Compare(a.Value.Rank, b.Value.Rank) })
		query := byTag.In(tag).Between(from, until)
		if step%2 == 0 {
			slices.Reverse(want)
			query = query.Reverse()
		}
		for page, before := query, -1; len(got) > before; {
			before = len(got)
			for row, err := range page.Limit(3).Rows(ctx) {
				require.NoError(t, err)
				got = append(got, row)
				page = query.After(row.Value.Rank, row.Key)
			}
		}
		require.Equal(t, want, got, "step %d", step)
		n, err := query.Count(ctx)
		require.NoError(t, err)
		require.Len(t, want, n, "step %d", step)
	}
}

func randomTag(r *rand.Rand) string { return fmt.Sprint(r.IntN(3)) }

// changeNotes changes a bucket in one of the ways that an index must follow.
func changeNotes(t *testing.T, r *rand.Rand, notes *typed.Bucket[note]) {
	ctx, key := t.Context(), fmt.Sprint("note.", 1+r.IntN(40))
	value := note{[]string{randomTag(r), randomTag(r), randomTag(r)}[:r.IntN(4)], r.IntN(12)}
	var err error
	switch n := r.IntN(100); {
	case n < 55:
		_, err = notes.Put(ctx, key, value)
	case n < 68:
		_, err = notes.Delete(ctx, key)
	case n < 78:
		_, err = notes.Transact(ctx, func(tx *typed.Tx[note]) error {
			return errors.Join(tx.Purge(key), tx.Put("note.0", value))
		})
	case n < 86:
		_, err = notes.RevertAll(ctx, "note.>", max(status(t, notes.Bucket).Newest, 4)-3)
		if errors.Is(err, kv.ErrHistoryTrimmed) {
			return
		}
	case n < 92:
		_, err = notes.Put(ctx, key, value, kv.KeyTTL(time.Second))
	case n < 97:
		time.Sleep(2 * time.Second)
	default:
		if err = notes.Shred(ctx, key); errors.Is(err, errors.ErrUnsupported) { // on a cluster
			return
		}
	}
	require.NoError(t, err)
}
