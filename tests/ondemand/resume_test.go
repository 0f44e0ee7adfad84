package ondemand_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// A follower is a program that keeps the values of a prefix, and its position, between its runs.
type follower struct {
	prefix   string
	values   map[string]string
	position string
}

// catchUp applies the changes after f.position. If that is lost, it reads all values again and returns true.
func (f *follower) catchUp(t *testing.T, b *kv.Bucket) (resynced bool) {
	w, err := b.Watch(t.Context(), f.prefix+">", kv.Resume(f.position))
	if errors.Is(err, kv.ErrPositionLost) {
		resynced = true
		clear(f.values)
		w, err = b.Watch(t.Context(), f.prefix+">")
	}
	require.NoError(t, err)
	defer w.Stop()
	for e, err := range w.Events(t.Context()) {
		require.NoError(t, err)
		if e.CaughtUp {
			break
		}
		delete(f.values, e.Key)
		if e.Operation == kv.Put {
			f.values[e.Key] = string(e.Value)
		}
		f.position = b.Position(e.Revision)
	}
	return resynced
}

// isLostWithoutOption reports whether a new live reader that loads all keys rejects the position of f.
func isLostWithoutOption(t *testing.T, dir string, f *follower) bool {
	for _, err := range kv.Follow(t.Context(), dir, "b", f.prefix+">", kv.Resume(f.position)) {
		if err != nil {
			require.ErrorIs(t, err, kv.ErrPositionLost)
			return true
		}
		break
	}
	return false
}

// A follower that resumes through a partly loaded bucket ends with the state of its keys, also if
// they were erased or their markers purged while they were not loaded. It uses the writer, a live
// reader that stays open, and new live readers in turn.
func TestResumeOnDemand(t *testing.T) {
	const keys, prefixes = 2000, 20
	steps := testsize.Scale(40, 150, 150)
	ctx := t.Context()
	open := func(with func(string, ...kv.OpenOption) (*kv.DB, error), dir string, opt kv.OpenOption) (*kv.DB, *kv.Bucket) {
		db, err := with(dir, opt, kv.SegmentSize(4096), kv.LoadOnDemand())
		require.NoError(t, err)
		b, err := db.Bucket(ctx, "b")
		require.NoError(t, err)
		return db, b
	}
	for seed := range uint64(testsize.Pick(1, 40)) {
		rng := rand.New(rand.NewPCG(seed, 2))
		dir := t.TempDir()
		model := map[string]string{}
		var ops []kv.Op
		for i := range keys {
			model[onDemandKey(i)] = "first"
			ops = append(ops, kv.PutOp(onDemandKey(i), []byte("first")))
		}
		db, err := kv.Open(dir, kv.SyncNever(), kv.SegmentSize(4096), kv.LoadOnDemand())
		require.NoError(t, err)
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b"})
		require.NoError(t, err)
		_, err = b.Apply(ctx, ops...)
		require.NoError(t, err)
		require.NoError(t, db.Close())

		db, b = open(kv.Open, dir, kv.SyncNever())
		live, lasting := open(kv.OpenReadOnly, dir, kv.Live())
		followers := make([]follower, 3)
		for i := range followers {
			followers[i] = follower{prefix: fmt.Sprintf("p%d.", i), values: map[string]string{}}
		}
		outcomes := map[bool]int{} // counts the results of catchUp
		removed := false           // since the writer was opened; readers can then differ in the positions that they reject
		for step := range steps {
			key := onDemandKey(prefixes*rng.IntN(5) + rng.IntN(len(followers)))
			switch rng.IntN(20) {
			case 0:
				delete(model, key)
				removed = true
				_, err = b.Erase(ctx, key, math.MaxUint64)
			case 1:
				removed = true
				err = b.PurgeDeletes(ctx, 0)
			case 2, 3:
				removed = false
				require.NoError(t, db.Close())
				db, b = open(kv.Open, dir, kv.SyncNever())
			case 4, 5:
				require.NoError(t, live.Close())
				live, lasting = open(kv.OpenReadOnly, dir, kv.Live())
			case 6, 7, 8, 9:
				delete(model, key)
				_, err = b.Delete(ctx, key)
			default:
				model[key] = fmt.Sprint(step)
				_, err = b.Put(ctx, key, []byte(model[key]))
			}
			require.NoError(t, err)

			f := &followers[rng.IntN(len(followers))]
			switch rng.IntN(3) {
			case 0:
				outcomes[f.catchUp(t, b)]++
			case 1:
				outcomes[f.catchUp(t, lasting)]++
			default:
				isLost := isLostWithoutOption(t, dir, f)
				short, reader := open(kv.OpenReadOnly, dir, kv.Live())
				resynced := f.catchUp(t, reader)
				require.True(t, removed || resynced == isLost, "seed %d, step %d", seed, step)
				require.NoError(t, short.Close())
			}
			want := map[string]string{}
			for key, value := range model {
				if strings.HasPrefix(key, f.prefix) {
					want[key] = value
				}
			}
			require.Equal(t, want, f.values, "seed %d, step %d", seed, step)
		}
		require.Positive(t, outcomes[true])
		require.Positive(t, outcomes[false])
		require.NoError(t, errors.Join(live.Close(), db.Close()))
	}
}
