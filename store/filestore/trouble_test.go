package filestore_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"strings"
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

// failOnce makes the next call of a kind fail whose file has a name with this end.
func failOnce(disk *crashfs.FS, kind crashfs.Kind, end string) {
	disk.Before(func(c crashfs.Call) {
		if c.Kind == kind && strings.HasSuffix(c.Name, end) {
			disk.Before(nil)
			disk.Fail(c.N, syscall.EIO)
		}
	})
}

// usedBy returns how many bytes the files of a disk have.
func usedBy(disk *crashfs.FS) (sum int64) {
	for _, f := range disk.Files() {
		sum += f.Size
	}
	return sum
}

// A sector that cannot be read costs the values in it, and no others.
func TestBadSector(t *testing.T) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20})
	b.overwrite(30, 30, 4096)
	require.NoError(t, b.backend.Close())
	backend := open(t, "db", filestore.Options{FS: badDisk{disk, "db/1-b/00000001.seg", 40960, 45056}})
	log, err := backend.Open("b")
	require.NoError(t, err)
	lost := 0
	for revision := range b.want {
		if _, err := log.(store.ValueReader).Value(revision); err != nil {
			lost++
		}
	}
	require.Equal(t, 2, lost)
}

// Compaction leaves alone a segment that the disk cannot read, and continues with others.
func TestUnreadableSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 16 << 10, Sync: filestore.SyncNever()})
		b.put(100)
		file, _ := locate(t, disk, b.want[1].Value)
		disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.ReadAt && filepath.Clean(c.Name) == filepath.Clean(file) {
				disk.Fail(c.N, syscall.EIO)
			}
		})
		for range 5000 { // of ten revisions, one stays
			if old := b.newest - 20; b.newest > 20 && old%10 != 0 {
				b.put(100, old)
			} else {
				b.put(100)
			}
			time.Sleep(time.Second)
		}
		synctest.Wait()
		require.Less(t, total(segments(t, disk, "db")), 2*b.needs())
	})
}

// Compaction fails for lack of space, and pauses. Before garbage has filled the disk again, it continues.
func TestGarbageDoesNotFillDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		var text strings.Builder
		b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 16 << 10, Sync: filestore.SyncNever(), Log: logTo(&text)})
		b.overwrite(200, 100, 100)
		synctest.Wait()
		disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.ReadAt { // of compaction
				disk.Before(nil)
				disk.SetCapacity(0)
			}
		})
		for !strings.Contains(text.String(), "compaction failed") {
			_ = b.try([]store.Record{b.record(100)}, b.newest-100)
			synctest.Wait()
		}
		disk.SetCapacity(200_000)
		for range 5000 {
			b.put(100, b.newest-100)
		}
	})
}

// After a kill on a full disk, the database can be opened to read and to delete something. It accepts
// writes as soon as there is space.
func TestOpenOnFullDisk(t *testing.T) {
	for name, policy := range policies {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20, Sync: policy})
				b.overwrite(100, 100, 100)
				synctest.Wait()
				disk.SetCapacity(usedBy(disk) + 3000)
				for size := 1000; size >= 0; {
					if b.try([]store.Record{b.record(size)}) != nil {
						size -= 10
					}
				}
				killed := disk.Everything()
				killed.SetCapacity(usedBy(killed))
				full := killed.Everything()
				full.SetCapacity(usedBy(full))
				backend := open(t, "db", filestore.Options{FS: full})
				_, err := backend.Open("b")
				require.NoError(t, err)
				require.NoError(t, backend.Delete("b"))

				b.opts.FS = killed
				b.open()
				if err := b.try([]store.Record{b.record(10)}); err != nil { // recovery may have made space
					require.ErrorIs(t, err, syscall.ENOSPC)
				}
				b.check()
				killed.SetCapacity(-1)
				b.put(10)
				b.reopen()
				b.opts.FS = killed.Strict()
				b.open()
			})
		})
	}
}

// A bucket is deleted, but the process is killed or the disk fails before that is durable. Then the power
// fails while the rest is removed. The bucket is complete or gone.
func TestPowerCutAfterUnfinishedDelete(t *testing.T) {
	requireSound := func(disk *crashfs.FS) {
		rng := rand.New(rand.NewPCG(1, 2))
		disk.Before(func(c crashfs.Call) {
			for range testsize.Pick(2, 10) {
				mustRead(t, "db", filestore.Options{FS: disk.Mix(rng)})
			}
		})
	}
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk})
	b.overwrite(30, 30, 100)
	var killed *crashfs.FS
	disk.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.SyncDir {
			disk.Before(nil)
			killed = disk.Everything()
			disk.Fail(c.N, syscall.EIO)
		}
	})
	require.ErrorIs(t, b.backend.Delete("b"), store.ErrFailed)
	requireSound(disk)
	_ = b.backend.Close() // writing has ended
	requireSound(killed)
	mustRead(t, "db", filestore.Options{FS: killed})
}

// A sync of a directory fails, and the change can be undone. Writing goes on.
func TestDirectorySyncFailsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 64 << 10})
		failOnce(disk, crashfs.SyncDir, "db")
		_, err := b.backend.Create("c", nil)
		require.ErrorIs(t, err, syscall.EIO)
		require.NotErrorIs(t, err, store.ErrFailed)
		create(t, b.backend, "c")

		b.overwrite(500, 500, 100)
		failOnce(disk, crashfs.SyncDir, "1-b") // in compaction: trimming needs no other segment
		for revision := range uint64(100) {
			require.NoError(t, b.try(nil, revision+1))
			synctest.Wait()
		}
		b.reopen()
	})
}

// Sealed segments have no open files, however many there are.
func TestDescriptorsOfLargeBucket(t *testing.T) {
	testsize.SkipUnlessFull(t)
	needsMapping(t)
	b := newBucket(t, filestore.Options{FS: unsynced{}, SegmentSize: 64 << 10, Sync: filestore.SyncNever()})
	for range 20_000 {
		b.put(500)
	}
	require.Greater(t, len(segments(t, unsynced{}, b.dir)), 100)
	require.Less(t, descriptors(t, b.dir), 10)
}

// Other processes can read while compaction replaces segments, and while buckets come and go.
func TestReadersBesideChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 16 << 10, Sync: filestore.SyncNever()})
		rng := rand.New(rand.NewPCG(1, 2))
		b.overwrite(1000, 1000, 100)
		b.replace(rng, 1000, 100)
		synctest.Wait()
		report, err := filestore.Verify(t.Context(), "db", filestore.ToolOptions{FS: disk, Progress: func(int64, int64) {
			b.replace(rng, 20, 100)
			synctest.Wait()
		}})
		require.NoError(t, err)
		require.NoError(t, report.Err())

		n := 0
		disk.Before(func(c crashfs.Call) { // before each call of a reader, the writer does something
			if n++; n%2 == 0 {
				return
			}
			disk.Before(nil)
			name := fmt.Sprint("c", n/4)
			if n%4 == 1 {
				create(t, b.backend, name)
			} else {
				require.NoError(t, b.backend.Delete(name))
			}
		})
		mustRead(t, "db", filestore.Options{FS: disk, ReadOnly: true})
	})
}

// While a Restore that failed cleans up, no other process can use the directory.
func TestFailedRestoreExcludesOthers(t *testing.T) {
	disk := crashfs.New()
	tried := 0
	var openToo func(crashfs.Call)
	openToo = func(c crashfs.Call) {
		if c.Kind == crashfs.SyncDir || c.Kind == crashfs.List {
			tried++
			disk.Before(nil)
			_, err := filestore.Open("db", filestore.Options{FS: disk})
			require.Error(t, err)
			disk.Before(openToo)
		}
	}
	failing := readerFunc(func([]byte) (int, error) {
		disk.Before(openToo)
		return 0, fs.ErrClosed
	})
	require.ErrorIs(t, filestore.Restore(t.Context(), failing, "db", filestore.ToolOptions{FS: disk}), fs.ErrClosed)
	require.NotZero(t, tried)
	disk.Before(nil)
	open(t, "db", filestore.Options{FS: disk})
}

// Open finds an empty directory, and waits for the lock of a Restore that is killed. It does not accept
// half a backup.
func TestOpenAfterKilledRestore(t *testing.T) {
	source := newBucket(t, filestore.Options{})
	source.overwrite(20, 20, 100)
	create(t, source.backend, "c")
	archive := backup(t, source.backend)
	killed := crashfs.New()
	killed.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.MakeDir && strings.HasSuffix(c.Name, "2-c") {
			killed.StopAt(c.N)
		}
	})
	require.Error(t, filestore.Restore(t.Context(), bytes.NewReader(archive), "db", filestore.ToolOptions{FS: killed}))
	disk := crashfs.New()
	require.NoError(t, disk.MakeDir("db"))
	disk.Before(func(c crashfs.Call) {
		if c.Kind != crashfs.Lock {
			return
		}
		disk.Before(nil)
		for _, f := range killed.Files() {
			if dir := filepath.Dir(f.Name); dir != "db" {
				_ = disk.MakeDir(dir) // it may exist
			}
			require.NoError(t, disk.WriteFile(f.Name, must(killed.ReadFile(f.Name))))
		}
	})
	_, err := filestore.Open("db", filestore.Options{FS: disk})
	require.ErrorIs(t, err, store.ErrNoDatabase)
}

// An unreadable manifest or marker is damage, so the rest can be repaired.
func TestRepairUnreadableManifest(t *testing.T) {
	for _, file := range []string{"db/1-b/MANIFEST", "db/REVKV"} {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk})
		b.overwrite(30, 30, 100)
		require.NoError(t, b.backend.Close())
		report, err := filestore.Repair(t.Context(), "db", "new", filestore.ToolOptions{FS: badDisk{disk, file, 0, 1 << 20}})
		require.NoError(t, err, file)
		require.Error(t, report.Err())
		require.Equal(t, 30, report.Buckets[0].Revisions)
	}
}

// Verify reads a damaged bucket a few times at most, however busy its writer is.
func TestVerifyDamagedBesideWriter(t *testing.T) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 16 << 10, Sync: filestore.SyncNever()})
	b.overwrite(2000, 2000, 1000)
	size := total(segments(t, disk, "db"))
	file, at := locate(t, disk, b.want[1000].Value)
	f, err := disk.OpenWrite(file)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{^b.want[1000].Value[500]}, int64(at+500))
	require.NoError(t, err)
	read, written := int64(0), int64(0)
	report, err := filestore.Verify(t.Context(), "db", filestore.ToolOptions{FS: disk, Progress: func(done, _ int64) {
		if read = done; read-written > size/20 {
			written = read
			for range 15 {
				b.put(1000, b.newest-10)
			}
		}
	}})
	require.NoError(t, err)
	require.ErrorIs(t, report.Err(), store.ErrCorrupt)
	require.Less(t, read, 10*size)
}

// The disk is read-only for a while. Writes fail, and succeed again afterwards.
func TestReadOnlyForAWhile(t *testing.T) {
	for name, policy := range policies {
		for _, cause := range []error{syscall.EROFS, syscall.EPERM} {
			t.Run(fmt.Sprint(name, " ", cause), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := crashfs.New()
					b := newBucket(t, filestore.Options{FS: disk, Sync: policy})
					b.put(100)
					time.Sleep(time.Minute)
					disk.Before(func(c crashfs.Call) {
						if c.Kind.Changes() && c.Kind != crashfs.Sync && c.Kind != crashfs.SyncDir {
							disk.Fail(c.N, cause)
						}
					})
					for range 3 {
						err := b.try([]store.Record{b.record(100)})
						require.ErrorIs(t, err, cause)
						require.NotErrorIs(t, err, store.ErrFailed)
						require.Error(t, b.backend.Configure("b", nil))
						time.Sleep(time.Minute)
					}
					b.check()
					disk.Before(nil)
					b.put(100)
					b.check()
					b.reopen()
				})
			})
		}
	}
}
