package filestore_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// These tests run in bubbles, where synctest.Wait returns when compaction is idle.

// needs returns the approximate size of the records in frames and in an index.
func (b *bucket) needs() (bytes int64) {
	for _, rec := range b.want {
		bytes += int64(2*len(rec.Key) + len(rec.Value) + 30)
	}
	return bytes
}

// replace puts n records and trims a random one for each.
func (b *bucket) replace(rng *rand.Rand, n, size int) {
	b.Helper()
	kept := slices.Sorted(maps.Keys(b.want))
	for range n {
		i := rng.IntN(len(kept))
		b.put(size, kept[i])
		kept[i] = b.newest
	}
}

// The size of the files is bounded under endless overwrites. It depends on the live records and on
// open pins.
func TestCompactionBoundsSpace(t *testing.T) {
	testsize.SkipUnlessFull(t)
	for _, c := range []struct {
		garbage float64
		size    int
		most    float64 // as a multiple of the live records
	}{{0, 0, 1.5}, {0, 100, 1.5}, {0, 2000, 1.5}, {0.1, 100, 1.2}, {0.8, 100, 5}} {
		t.Run(fmt.Sprintf("%.1f/%d", c.garbage, c.size), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				b := newBucket(t, filestore.Options{FS: disk, Garbage: c.garbage, SegmentSize: 64 << 10, Sync: filestore.SyncNever()})
				rng := rand.New(rand.NewPCG(1, 2))
				b.overwrite(500, 500, c.size)
				for round := range 30 {
					most := c.most * float64(b.needs())
					release := func() {}
					if round >= 20 {
						release = b.Pin()
						most *= 2
					}
					b.replace(rng, 200, c.size)
					synctest.Wait()
					sizes := segments(t, disk, "db")
					require.LessOrEqual(t, float64(total(sizes)), most+float64(slices.Max(slices.Collect(maps.Values(sizes)))), "round %d", round)
					release()
				}
				b.reopen()
			})
		})
	}
}

// Each opening leaves a small segment. Compaction merges them.
func TestCompactionMergesSmallSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20, Sync: filestore.SyncNever()})
		for range 100 {
			b.put(10)
			b.reopen()
			require.Less(t, len(segments(t, disk, "db")), 24)
		}
	})
}

// On a full disk, compaction fails, removes its copy and pauses. It continues when there is space.
func TestCompactionWithoutSpace(t *testing.T) {
	gaveUp := 0
	for space := int64(200); space < 6000; space += 200 {
		synctest.Test(t, func(t *testing.T) {
			disk := crashfs.New()
			var text strings.Builder
			b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 64 << 10, Sync: filestore.SyncNever(), Log: logTo(&text)})
			for range 8 {
				b.put(500)
				b.reopen()
			}
			require.NoError(t, disk.Remove("db/.reserve"))
			used := int64(1000) // for the next segment and its manifest
			for _, f := range disk.Files() {
				used += f.Size
			}
			disk.SetCapacity(used + space)
			require.NoError(t, b.try([]store.Record{b.record(10)}))
			synctest.Wait()
			b.put(10)
			b.check()
			failed := strings.Contains(text.String(), "compaction failed")
			if failed {
				gaveUp++
				require.Len(t, segments(t, disk, "db"), 9, "no copy is left")
			}
			disk.SetCapacity(-1)
			b.put(10)
			synctest.Wait()
			require.Equal(t, failed, len(segments(t, disk, "db")) == 9, "compaction pauses after an error")
			time.Sleep(time.Second)
			b.put(10)
			synctest.Wait()
			require.Less(t, len(segments(t, disk, "db")), 8)
			b.reopen()
		})
	}
	require.NotZero(t, gaveUp)
}

// Writers wait when compaction falls behind, so garbage is bounded.
func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, Sync: filestore.SyncNever()})
		gate := make(chan struct{})
		disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.ReadAt {
				<-gate
			}
		})
		b.overwrite(100, 100, 100)
		var group sync.WaitGroup
		group.Go(func() { b.overwrite(4000, 100, 100) })
		synctest.Wait()
		held := b.newest
		require.Less(t, held, uint64(2000))
		require.Less(t, total(segments(t, disk, "db")), 4*b.needs())
		close(gate)
		group.Wait()
		synctest.Wait()
		require.Less(t, total(segments(t, disk, "db")), 2*b.needs())
		b.reopen()
	})
}

// Compaction does not repeat work that reclaims nothing.
func TestCompactionEnds(t *testing.T) {
	for name, fill := range map[string]func(b *bucket){
		"no garbage": func(b *bucket) { b.overwrite(200, 200, 0) },
		"tombstones": func(b *bucket) {
			b.overwrite(200, 200, 200)
			for i := range uint64(100) { // a few in each segment
				require.NoError(b, b.try(nil, 2*i+1))
			}
		},
		"pinned": func(b *bucket) {
			b.overwrite(200, 200, 100)
			b.Pin()
			for i := range uint64(190) {
				require.NoError(b, b.try(nil, i+1))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				b := newBucket(t, filestore.Options{FS: disk, Garbage: 0.0001})
				fill(b)
				synctest.Wait()
				before := disk.Calls()
				for range 10 {
					b.put(0)
					synctest.Wait()
				}
				require.Less(t, disk.Calls()-before, 1000)
			})
		})
	}
}

// Reads, pins, backups, Verify and read-only openings run during appends and compaction, with and
// without mappings. Each backup and each opening finds a consistent state.
func TestConcurrentUse(t *testing.T) {
	const kept, size = 50, 300
	for name, policy := range policies {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBucket(t, filestore.Options{FS: unsynced{}, Sync: policy})
			b.overwrite(kept, kept, size)
			var running atomic.Int32
			check := func(records []store.Record, err error) error {
				if err != nil || len(records) != kept {
					return fmt.Errorf("expected %d records, found %d: %w", kept, len(records), err)
				}
				for i, rec := range records {
					if rec.Revision != records[0].Revision+uint64(i) || string(rec.Value) != string(valueOf(rec.Revision, size)) {
						return fmt.Errorf("unexpected record %v after %d", rec, records[0].Revision)
					}
				}
				return nil
			}
			for _, f := range []func() error{
				func() error {
					release := b.Pin()
					defer release()
					revision := b.Newest() - kept/2
					value, err := b.Value(revision)
					if errors.Is(err, store.ErrNotFound) || string(value) == string(valueOf(revision, size)) {
						return nil
					}
					return fmt.Errorf("revision %d has %.40q: %w", revision, value, err)
				},
				func() error {
					report, err := filestore.Verify(t.Context(), b.dir, filestore.ToolOptions{})
					if err != nil {
						return err
					}
					return report.Err()
				},
				func() error {
					states, err := read(b.dir, filestore.Options{ReadOnly: true})
					return check(states["b"].Records, err)
				},
				func() error {
					var archive bytes.Buffer
					copied := filestore.Options{FS: crashfs.New()}
					err := errors.Join(b.backend.Backup(t.Context(), &archive),
						filestore.Restore(t.Context(), &archive, "db", filestore.ToolOptions{FS: copied.FS}))
					if err != nil {
						return err
					}
					states, err := read("db", copied)
					return check(states["b"].Records, err)
				},
			} {
				running.Add(1)
				go func() {
					defer running.Add(-1)
					for range testsize.Pick(4, 20) {
						if err := f(); err != nil {
							t.Error(err)
							return
						}
					}
				}()
			}
			for running.Load() > 0 {
				b.overwrite(20, kept, size)
			}
			b.reopen()
		})
	}
}
