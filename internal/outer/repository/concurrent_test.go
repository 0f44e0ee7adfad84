package repository

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// TestPointsUnderContinuousWrites uses real files. Each round of the writer is a batch in the bucket
// "first" and then one in "second". Segments rotate and are compacted all the time, another bucket
// is recreated, and chains are pruned while they are verified.
func TestPointsUnderContinuousWrites(t *testing.T) {
	for _, live := range []bool{false, true} {
		for name, policy := range map[string]kv.OpenOption{"synced": kv.SyncAlways(), "unsynced": kv.SyncNever()} {
			t.Run(fmt.Sprintf("live=%v/%s", live, name), func(t *testing.T) { testContinuousWrites(t, live, policy) })
		}
	}
}

func testContinuousWrites(t *testing.T, live bool, policy kv.OpenOption) {
	dir := t.TempDir()
	repo := t.TempDir()
	db, err := kv.Open(dir, policy, kv.SegmentSize(16<<10))
	require.NoError(t, err)
	defer db.Close()
	source := db
	if live {
		source, err = kv.OpenReadOnly(dir, kv.Live())
		require.NoError(t, err)
		defer source.Close()
	}
	w, err := OpenWriter(source, repo, Options{Keep: 100 * time.Millisecond})
	require.NoError(t, err)
	defer w.Close()

	require.NoError(t, writeRound(t.Context(), db, 0))
	ctx, stop := context.WithCancel(t.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	repeat := func(step func() error) {
		background.Go(func() {
			for {
				err := step()
				if ctx.Err() != nil || !assert.NoError(t, err) {
					return
				}
			}
		})
	}
	var acked atomic.Int64
	repeat(func() error {
		err := writeRound(ctx, db, acked.Load()+1)
		if err == nil {
			acked.Add(1)
		}
		return err
	})
	repeat(func() error { return recreate(ctx, db) })
	repeat(func() error {
		report, err := Verify(ctx, repo, nil, nil)
		if err == nil && len(report.Damage) > 0 {
			err = report.Damage[0]
		}
		return err
	})

	for range testsize.Scale(3, 8, 100) {
		least := acked.Load()
		saved, err := w.Save(ctx)
		require.NoError(t, err)
		require.NoError(t, saved.Warning)
		first, second := restoredRounds(t, repo)
		require.GreaterOrEqual(t, min(first, second), least)
		if !live {
			require.Contains(t, []int64{0, 1}, first-second, "all buckets are of one moment")
		}
	}
}

func writeRound(ctx context.Context, db *kv.DB, round int64) error {
	value := []byte(fmt.Sprint(round, strings.Repeat(" ", 500)))
	for _, name := range []string{"first", "second"} {
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: name})
		if err != nil {
			return err
		}
		if _, err := b.Apply(ctx, kv.PutOp("k.0", value), kv.PutOp("k.1", value)); err != nil {
			return err
		}
	}
	return nil
}

func recreate(ctx context.Context, db *kv.DB) error {
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "brief"})
	if err != nil {
		return err
	}
	if _, err := b.PutString(ctx, "k.0", "v"); err != nil {
		return err
	}
	return db.DeleteBucket(ctx, "brief")
}

func restoredRounds(t *testing.T, repo string) (first, second int64) {
	p, err := Open(t.Context(), repo, nil, newest, nil)
	require.NoError(t, err)
	defer p.Close()
	disk, err := unpack(t.Context(), p)
	require.NoError(t, err)
	m, err := readModel(t.Context(), disk)
	require.NoError(t, err)
	round := func(name string) int64 {
		value := m[name].keys["k.0"][0].value
		require.Equal(t, value, m[name].keys["k.1"][0].value, "a batch is atomic")
		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		require.NoError(t, err)
		return n
	}
	return round("first"), round("second")
}
