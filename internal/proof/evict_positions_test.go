package proof

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A checkpoint is the view of a follower with its position.
type checkpoint struct {
	view     view
	position string
}

// A follower that has kept up resumes without a resync: in the writing process, in a live reader,
// and after a restart. Every other position is lost, or misses no eviction. That includes those of a
// directory that was not closed, where evicted keys may have returned.
func TestResumeAfterEviction(t *testing.T) {
	for i := range max(*runs/30, 1) {
		synctest.Test(t, func(t *testing.T) { resumeAfterEviction(t, *seed+uint64(i)) })
	}
}

func resumeAfterEviction(t *testing.T, seed uint64) {
	disk := crashfs.New()
	writer := onDisk(t, disk)
	cfg := kv.Config{Bucket: "cache", History: uint8(1 + seed%3), MaxBytes: 60, Evict: true}
	b, err := writer.DB().CreateBucket(t.Context(), cfg)
	require.NoError(t, err)
	first, err := b.Put(t.Context(), "first", nil)
	require.NoError(t, err)
	b.Position(first) // a reader knows only the timelines that exist when it loads
	live := openLive(t, disk, "db")
	_, err = live.Bucket(t.Context(), cfg.Bucket)
	require.NoError(t, err)
	checkpoints := writeAndFollow(t, b, rand.New(rand.NewPCG(seed, 0)))
	want := viewOf(t, b)

	check := func(where string, db *kv.DB, keepsNewest bool) {
		b, err := db.Bucket(t.Context(), cfg.Bucket)
		require.NoError(t, err)
		for i, c := range checkpoints {
			w, err := b.Watch(t.Context(), ">", kv.Resume(c.position))
			mustResume := keepsNewest && i == len(checkpoints)-1
			if errors.Is(err, kv.ErrPositionLost) && !mustResume {
				continue
			}
			require.NoError(t, err, "seed %d, %s", seed, where)
			v := maps.Clone(c.view)
			require.NoError(t, drain(w, v, new(uint64)))
			w.Stop()
			require.Equal(t, want, v, "seed %d, %s, checkpoint %d", seed, where, i)
		}
	}
	check("in the writer", writer.DB(), true)
	check("in a live reader", live, true)
	check("in a new reader", openLive(t, disk, "db"), false)
	check("after a power cut", onDisk(t, disk.Strict()).DB(), false)
	play(t, writer, "reopen 0s -> ok")
	check("after a restart", writer.DB(), true)
}

// writeAndFollow makes random writes, and returns the checkpoint of a watcher after each.
func writeAndFollow(t *testing.T, b *kv.Bucket, rng *rand.Rand) (checkpoints []checkpoint) {
	w, err := b.Watch(t.Context(), ">")
	require.NoError(t, err)
	defer w.Stop()
	v := view{}
	var revision uint64
	for range 20 + rng.IntN(40) {
		key := fmt.Sprint("k", rng.IntN(12))
		op := kv.PutOp(key, []byte(strings.Repeat("v", rng.IntN(20))))
		if rng.IntN(5) == 0 {
			op = oneOf(rng, kv.DeleteOp(key), kv.PurgeOp(key))
		}
		_, err := b.Write(t.Context(), op)
		require.NoError(t, err)
		require.NoError(t, drain(w, v, &revision))
		checkpoints = append(checkpoints, checkpoint{view: maps.Clone(v), position: b.Position(revision)})
	}
	return checkpoints
}

// An evicted revision must not be mistaken for a key that did not exist. The bucket does not record
// whose it was, so each key without a revision of that time is unknown.
func TestChangesSinceEviction(t *testing.T) {
	ctx := t.Context()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "cache", History: 2, MaxBytes: 6, Evict: true})
	require.NoError(t, err)
	for _, key := range []string{"a", "b", "a", "c"} { // the last write evicts revision 1
		_, err := b.PutString(ctx, key, "1")
		require.NoError(t, err)
	}

	changes, err := b.ChangesSince(ctx, ">", 3)
	require.NoError(t, err)
	require.Len(t, changes, 1)
	require.Equal(t, "c", changes[0].Now.Key)

	_, err = b.ChangesSince(ctx, ">", 2)
	trimmed, ok := errors.AsType[*kv.TrimmedError](err)
	require.True(t, ok, err)
	require.Equal(t, []string{"a", "c"}, trimmed.Keys)
}
