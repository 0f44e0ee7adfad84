package filestore_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// fullDisks are the ways in which a disk of a quarter of a megabyte can be full.
var fullDisks = map[string]func(*crashfs.FS){
	"capacity":      func(disk *crashfs.FS) { disk.SetCapacity(1 << 18) },
	"quota":         func(disk *crashfs.FS) { disk.SetQuota(crashfs.Quota{Bytes: 1 << 18}) },
	"copy on write": func(disk *crashfs.FS) { disk.SetCapacity(1 << 18); disk.SetCopyOnWrite(200, 200) },
}

// fill puts values until the disk is full, but at most a megabyte.
func (b *bucket) fill() error {
	for range 1000 {
		if err := b.try([]store.Record{b.record(1000)}); err != nil {
			return err
		}
	}
	return nil
}

// A cache fills its disk, and everything expires. Then there is space again, also after a kill.
func TestExpiryOnFullDisk(t *testing.T) {
	t.Parallel()
	bulky(t)
	for name, limit := range fullDisks {
		for policy, sync := range costlyPolicies {
			for when, restart := range map[string]func(*bucket, *crashfs.FS) *crashfs.FS{
				"running": func(_ *bucket, disk *crashfs.FS) *crashfs.FS { return disk },
				"killed": func(b *bucket, disk *crashfs.FS) *crashfs.FS {
					disk = disk.Everything()
					limit(disk)
					b.opts.FS = disk
					b.open()
					return disk
				},
				"closed": func(b *bucket, disk *crashfs.FS) *crashfs.FS {
					_ = b.backend.Close() // the index of the last segment needs space
					b.open()
					return disk
				},
			} {
				t.Run(name+"/"+policy+"/"+when, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						disk := crashfs.New()
						b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 15, Sync: sync})
						limit(disk)
						for range 3 {
							err := b.fill()
							require.True(t, isFull(err), "%v", err)
							b.check()
							disk = restart(b, disk)
							for revision := range b.want {
								require.NoError(t, b.try(nil, revision))
							}
							time.Sleep(time.Second)
							b.put(1000)
							synctest.Wait()
							require.Less(t, total(segments(t, disk, "db")), int64(1<<16))
						}
						b.reopen()
					})
				})
			}
		}
	}
}

func isFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// A bucket whose keys are overwritten for ever needs one and a half times the space of its live data.
func TestSteadyState(t *testing.T) {
	t.Parallel()
	bulky(t)
	for policy, sync := range costlyPolicies {
		t.Run(policy, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				disk.SetCapacity(3 << 19)
				b := newBucket(t, filestore.Options{FS: disk, SegmentSize: filestore.DefaultSegmentSize, Sync: sync})
				rng := rand.New(rand.NewPCG(1, 1))
				var live []uint64
				for i := range 4000 {
					rec := b.record(1000)
					if i < 1000 {
						require.NoError(t, b.try([]store.Record{rec}))
						live = append(live, rec.Revision)
						continue
					}
					key := rng.IntN(len(live))
					require.NoError(t, b.try([]store.Record{rec}, live[key]), "overwrite %d", i)
					live[key] = rec.Revision
				}
				b.check()
				b.reopen()
			})
		})
	}
}

// On some file systems, removing a failed append needs space. Writes continue when there is some.
func TestTruncateWithoutSpace(t *testing.T) {
	for policy, sync := range policies {
		t.Run(policy, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20, Sync: sync})
				b.put(1000)
				disk.SetCopyOnWrite(200, 200)
				disk.SetCapacity(usedBy(disk) + 100)
				for range 3 {
					err := b.try([]store.Record{b.record(1000)})
					require.ErrorIs(t, err, syscall.ENOSPC)
					require.NotErrorIs(t, err, store.ErrFailed)
				}
				full := disk.Everything()
				b.check()
				disk.SetCapacity(-1)
				b.put(100)
				b.check()
				b.reopen()
				b.opts.FS = full // the process was killed in the meantime
				delete(b.want, b.newest)
				b.open()
			})
		})
	}
}

// A full disk can be read, and its buckets can be configured and deleted.
func TestOperatingFullDisk(t *testing.T) {
	for name, limit := range fullDisks {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 16})
				limit(disk)
				for range 3 {
					require.True(t, isFull(b.fill()))
					synctest.Wait()
					require.NoError(t, b.backend.Configure("b", []byte("smaller")))
				}
				b.reopen()
				require.NoError(t, b.backend.Delete("b"))
			})
		})
	}
}

// All buckets share one reserve, which has two blocks for each small one.
func TestReserveOfSmallBuckets(t *testing.T) {
	disk := crashfs.New()
	backend := open(t, "db", filestore.Options{FS: disk})
	for i := range 100 {
		log, err := backend.Create(fmt.Sprint("b", i), nil)
		require.NoError(t, err)
		require.NoError(t, log.Append([]store.Record{{Revision: 1, Operation: store.Put, Key: "k", Created: 1}}, nil))
	}
	require.NoError(t, backend.Close())
	for _, f := range disk.Files() {
		require.LessOrEqual(t, f.Size, int64(48<<10+100*2*4096), f.Name)
	}
}

// A directory that comes to a disk with little space leaves half of it to others, and accepts writes.
func TestReserveOnSmallDisk(t *testing.T) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20})
	b.overwrite(4000, 4000, 1000)
	require.NoError(t, b.backend.Close())
	require.NoError(t, disk.Remove("db/.reserve"))
	const free = 400_000
	disk.SetCapacity(usedBy(disk) + free)
	b.open()
	left, err := disk.Free("db")
	require.NoError(t, err)
	require.Greater(t, left, int64(free/2-50_000))
	b.put(100_000)
	b.reopen()
}

// Tiny values can be deleted on a full disk, although a marker takes as much space as it frees.
// Each append waits for compaction: otherwise the number of segments varies, and their overhead can
// exhaust the reserve (docs/service.md).
func TestDeletionOfTinyValues(t *testing.T) {
	t.Parallel()
	testsize.SkipUnlessFull(t)
	for name, limit := range fullDisks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 15, Sync: filestore.SyncNever()})
				limit(disk)
				var err error
				for err == nil {
					err = b.try([]store.Record{b.record(1)})
					synctest.Wait()
				}
				require.True(t, isFull(err))
				revisions := slices.Sorted(maps.Keys(b.want))
				for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(len(revisions)) {
					marker := b.record(0)
					marker.Operation = store.Delete
					require.NoError(t, b.try([]store.Record{marker}, revisions[i]))
					synctest.Wait()
				}
			})
		})
	}
}

// A disk has space, but can have no more files. Garbage is still compacted, and after a restart something can
// be deleted.
func TestNoMoreFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 16, Sync: filestore.SyncNever()})
		b.overwrite(300, 300, 1000)
		synctest.Wait()
		noMore := func() { disk.SetQuota(crashfs.Quota{Files: len(disk.Files()) + 2}) } // with two directories
		noMore()
		before := total(segments(t, disk, "db"))
		for revision := range uint64(250) {
			require.NoError(t, b.try(nil, revision+1))
		}
		synctest.Wait()
		require.Less(t, total(segments(t, disk, "db")), before/2)
		b.reopen()
		require.NoError(t, b.ValueReader.(store.Compacter).Compact(t.Context()))
		noMore()
		marker := b.record(0)
		marker.Operation = store.Delete
		require.NoError(t, b.try([]store.Record{marker}, 299))
		b.check()
		disk.SetQuota(crashfs.Quota{})
		b.put(10)
		b.reopen()
	})
}
