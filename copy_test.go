package kv_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// outside is what a program has outside of the database.
type outside struct {
	*kv.Copy
	values   map[string]string
	position string
	calls    int
}

func newCopy(b *kv.Bucket, old *outside) *outside {
	c := &outside{values: map[string]string{}}
	c.Copy = b.Copy("p.>",
		func(e kv.Entry) error { c.calls++; c.values[e.Key] = string(e.Value); return nil },
		func(key string) error { c.calls++; delete(c.values, key); return nil })
	if old != nil {
		c.values = maps.Clone(old.values)
		c.Resume(old.position, maps.Keys(old.values))
	}
	return c
}

// A copy has what the bucket has after each update, whatever has happened in between: keys that end silently, another
// TTL, a restart of either side, a power cut that takes writes, an older copy of the directory.
func TestCopyIsExact(t *testing.T) {
	runs := uint64(150)
	if testing.Short() {
		runs = 30
	}
	for seed := range runs {
		synctest.Test(t, func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Logf("seed %d", seed)
				}
			}()
			copyRandomly(t, rand.New(rand.NewPCG(seed, 1)))
		})
	}
}

func copyRandomly(t *testing.T, rng *rand.Rand) {
	ctx, disk := t.Context(), crashfs.New()
	var db *kv.DB
	var b *kv.Bucket
	open := func() {
		var err error
		db, err = kv.Open("db", kv.FileSystem(disk), []kv.OpenOption{kv.SyncAlways(), kv.SyncNever()}[rng.IntN(2)])
		require.NoError(t, err)
		b, err = db.EnsureBucket(ctx, kv.Config{Bucket: "B"})
		require.NoError(t, err)
	}
	open()
	older := disk.Strict()
	copies := []*outside{newCopy(b, nil), newCopy(b, nil), newCopy(b, nil)}
	var steps []string
	check := func(c *outside) {
		want := map[string]string{}
		for e, err := range b.Entries(ctx, "p.>") {
			require.NoError(t, err)
			want[e.Key] = string(e.Value)
		}
		require.NoError(t, c.Update(ctx))
		require.Equal(t, want, c.values, strings.Join(steps, "\n"))
		require.True(t, c.IsCurrent())
		c.position = c.Position()
	}
	reopen := func() {
		open()
		for i, c := range copies {
			copies[i] = newCopy(b, c)
		}
	}
	for n := range 120 {
		key := fmt.Sprint("p.", rng.IntN(6))
		var opts []kv.PutOption
		if rng.IntN(3) == 0 {
			opts = append(opts, kv.KeyTTL(time.Duration(1+rng.IntN(9))*time.Second))
		}
		step := rng.IntN(22)
		steps = append(steps, fmt.Sprint(step, " ", key, " ", len(opts)))
		switch {
		case step < 8:
			require.NoError(t, errOf(b.PutString(ctx, key, fmt.Sprint(n), opts...)))
		case step < 11:
			require.NoError(t, errOf(b.Delete(ctx, key)))
		case step == 11:
			require.NoError(t, b.PurgeDeletes(ctx, 0))
		case step == 12:
			require.NoError(t, errOf(b.Erase(ctx, []string{key, "p.>"}[rng.IntN(2)], uint64(n))))
		case step == 13:
			cfg := kv.Config{Bucket: "B", History: uint8(1 + rng.IntN(3)), TTL: time.Duration(rng.IntN(3)*7) * time.Second}
			require.NoError(t, errOf(db.UpdateBucket(ctx, cfg)))
		case step == 14:
			time.Sleep(time.Duration(rng.IntN(6000)) * time.Millisecond)
		case step == 15:
			require.NoError(t, db.Close())
			reopen()
		case step == 16 && rng.IntN(3) == 0: // power cut
			disk = disk.Strict()
			_ = db.Close()
			reopen()
		case step == 17 && rng.IntN(4) == 0: // somebody brings back an older copy of the directory
			require.NoError(t, db.Close())
			disk, older = older.Strict(), disk.Strict()
			reopen()
		default:
			check(copies[rng.IntN(len(copies))])
		}
	}
	time.Sleep(time.Minute)
	for _, c := range copies {
		check(c)
	}
	require.NoError(t, db.Close())
}

// A function that fails gets the same change again, and what has not changed is not given twice.
func TestCopyRepeatsAndSkips(t *testing.T) {
	ctx := t.Context()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "B"})
	require.NoError(t, err)
	require.NoError(t, errOf(b.PutString(ctx, "p.a", "1")))
	require.NoError(t, errOf(b.PutString(ctx, "p.b", "1")))
	busy := errors.New("busy")
	var calls []string
	tried := map[string]bool{}
	c := b.Copy(">", func(e kv.Entry) error {
		if !tried[e.Key] {
			tried[e.Key] = true
			return busy
		}
		calls = append(calls, e.Key)
		return nil
	}, func(key string) error {
		calls = append(calls, "gone "+key)
		return nil
	})
	require.ErrorIs(t, c.Update(ctx), busy)
	require.ErrorIs(t, c.Update(ctx), busy)
	require.NoError(t, c.Update(ctx))
	require.NoError(t, errOf(b.Erase(ctx, "p.a", 9)))
	require.NoError(t, errOf(b.PutString(ctx, "p.c", "1")))
	require.False(t, c.IsCurrent())
	require.ErrorIs(t, c.Update(ctx), busy)
	require.NoError(t, c.Update(ctx))
	require.Equal(t, []string{"p.a", "p.b", "gone p.a", "p.c"}, calls)

	later := newCopy(b, &outside{values: map[string]string{"p.b": "1", "p.c": "1"}, position: c.Position()})
	require.NoError(t, later.Update(ctx))
	require.Zero(t, later.calls, "nothing has changed")
}

// Keys of a replica expire by the clock of the original, also in a Copy.
func TestCopyGoesByTheClockOfTheOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		r, err := kv.New().NewReplica(ctx, kv.Config{Bucket: "b", TTL: time.Hour}, nil)
		require.NoError(t, err)
		r.SetAhead(-time.Minute)
		require.NoError(t, r.Apply(&kv.ReplicaPart{Records: []store.Replayed{replicated(1, "k", "v")}}))
		keys := map[string]bool{}
		c := r.Bucket().Copy(">", func(e kv.Entry) error { keys[e.Key] = true; return nil }, func(key string) error { delete(keys, key); return nil })
		require.NoError(t, c.Update(ctx))
		time.Sleep(time.Hour + time.Second)
		require.True(t, c.IsCurrent())
		require.NoError(t, c.Update(ctx))
		require.Len(t, keys, 1)
		time.Sleep(time.Minute)
		require.False(t, c.IsCurrent())
		require.NoError(t, c.Update(ctx))
		require.Empty(t, keys)
	})
}

// A replica can get an older value back, when the newest revision of a key is lost at its origin.
func TestCopyOfAnOlderValue(t *testing.T) {
	db := kv.New()
	r, err := db.NewReplica(t.Context(), kv.Config{Bucket: "B", History: 2}, nil)
	require.NoError(t, err)
	require.NoError(t, r.Apply(&kv.ReplicaPart{Records: []store.Replayed{replicated(7, "p.a", "1"), replicated(8, "p.a", "2")}}))
	require.NoError(t, r.Publish())
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	c := newCopy(b, nil)
	require.NoError(t, c.Update(t.Context()))
	require.Equal(t, map[string]string{"p.a": "2"}, c.values)
	require.NoError(t, r.Apply(&kv.ReplicaPart{Lost: []uint64{8}, Newest: 8}))
	require.False(t, c.IsCurrent())
	require.NoError(t, c.Update(t.Context()))
	require.Equal(t, map[string]string{"p.a": "1"}, c.values)
	require.True(t, c.IsCurrent())
}

// A write that comes while a copy resumes is delivered, although the copy has looked at its key.
func TestCopyResumesDuringWrites(t *testing.T) {
	ctx := t.Context()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "B"})
	require.NoError(t, err)
	require.NoError(t, errOf(b.PutString(ctx, "a", "old")))
	position := b.Position(1)
	require.NoError(t, errOf(b.PutString(ctx, "b", "1")))
	values := map[string]string{"a": "old"}
	c := b.Copy(">", func(e kv.Entry) error {
		if values[e.Key] = string(e.Value); e.Key == "b" {
			return errOf(b.PutString(ctx, "a", "new"))
		}
		return nil
	}, func(key string) error { return fmt.Errorf("%s is gone", key) })
	c.Resume(position, maps.Keys(values))
	require.NoError(t, c.Update(ctx))
	require.Equal(t, map[string]string{"a": "new", "b": "1"}, values)
}

// A copy follows the name of its bucket: another bucket can take the place of the first one.
func TestCopyContinuesWithANewBucket(t *testing.T) {
	ctx, db := t.Context(), kv.New()
	create := func(key string) *kv.Bucket {
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
		require.NoError(t, err)
		require.NoError(t, errOf(b.PutString(ctx, key, "1")))
		return b
	}
	c := newCopy(create("p.a"), nil)
	require.NoError(t, c.Update(ctx))

	require.NoError(t, db.DeleteBucket(ctx, "B"))
	create("p.b")
	require.False(t, c.IsCurrent())
	require.NoError(t, c.Update(ctx))
	require.Equal(t, map[string]string{"p.b": "1"}, c.values)

	require.NoError(t, db.DeleteBucket(ctx, "B"))
	require.ErrorIs(t, c.Update(ctx), kv.ErrBucketDeleted)
	require.Empty(t, c.values)
	create("p.c")
	require.NoError(t, c.Update(ctx))
	require.Equal(t, map[string]string{"p.c": "1"}, c.values)
}

// Writers do not work for copies that the program has dropped.
func TestCopyNeedsNoClose(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	for range 10 {
		require.NoError(t, newCopy(b, nil).Update(t.Context()))
	}
	require.Eventually(t, func() bool {
		runtime.GC()
		st, err := b.Status(t.Context())
		return err == nil && st.Watchers == 0
	}, time.Minute, time.Millisecond)
}

// An update ends although writers are as fast, and then has whole batches. Keep continues after that.
func TestCopyBesideFastWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "B"})
		require.NoError(t, err)
		batches, limit := 0, math.MaxInt
		write := func() error {
			batches++
			value := fmt.Append(nil, batches)
			return errOf(b.Apply(ctx, kv.PutOp("a", value), kv.PutOp("b", value), kv.PutOp("c", value)))
		}
		require.NoError(t, write())
		values := map[string]string{}
		c := b.Copy(">", func(e kv.Entry) error {
			if values[e.Key] = string(e.Value); e.Key == "b" && batches < limit {
				return write()
			}
			return nil
		}, func(key string) error { return fmt.Errorf("%s is gone", key) })
		require.NoError(t, c.Update(ctx))
		require.Equal(t, map[string]string{"a": values["a"], "b": values["a"], "c": values["a"]}, values)

		limit = 2*batches + 100
		go func() { _ = c.Keep(ctx) }()
		synctest.Wait()
		require.Equal(t, fmt.Sprint(limit), values["c"])
	})
}
