package filestore_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// logTo returns a logger that writes to text.
func logTo(text *strings.Builder) *slog.Logger { return slog.New(slog.NewTextHandler(text, nil)) }

// locate returns the position of a value on a disk. The value must be unique.
func locate(t testing.TB, disk *crashfs.FS, value []byte) (file string, at int) {
	t.Helper()
	for _, f := range disk.Files() {
		data, err := disk.ReadFile(f.Name)
		require.NoError(t, err)
		if at := bytes.Index(data, value); at >= 0 {
			return f.Name, at
		}
	}
	t.Fatalf("no file has value %.40q", value)
	return "", 0
}

// flip flips a bit of a file.
func flip(t testing.TB, disk *crashfs.FS, file string, at int) {
	t.Helper()
	data, err := disk.ReadFile(file)
	require.NoError(t, err)
	data[at] ^= 1
	require.NoError(t, disk.WriteFile(file, data))
}

// A damaged value stops neither writes nor compaction. Compaction skips the damaged segment, and
// reports it once per opening.
func TestDamagedValueStaysLocal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		var text strings.Builder
		b := newBucket(t, filestore.Options{FS: disk, Log: logTo(&text)})
		b.overwrite(100, 100, 50)
		b.reopen()
		file, at := locate(t, disk, b.want[7].Value)
		flip(t, disk, file, at)
		for opening := range 2 {
			for range 500 {
				trim := b.newest - 99
				if trim == 7 {
					trim = 8
				}
				b.put(50, trim)
				time.Sleep(time.Second)
			}
			synctest.Wait()
			require.Less(t, total(segments(t, disk, "db")), int64(20_000))
			_, err := b.Value(7)
			require.ErrorIs(t, err, store.ErrCorrupt)
			reports := strings.Count(text.String(), "segment is corrupt")
			require.True(t, 1 <= reports && reports <= opening+1, text.String())

			require.NoError(t, b.backend.Close())
			b.backend = open(t, "db", b.opts)
			log, err := b.backend.Open("b")
			require.NoError(t, err)
			b.ValueReader = log.(store.ValueReader)
		}
	})
}

// After a shortage of disk space or file descriptors, writes continue. During it, calls fail or
// work without the resource.
func TestTroubleThatPasses(t *testing.T) {
	t.Parallel()
	noDescriptors := func(disk *crashfs.FS) {
		disk.Before(func(c crashfs.Call) {
			switch c.Kind {
			case crashfs.List, crashfs.Open, crashfs.OpenWrite, crashfs.Create, crashfs.OpenDir, crashfs.Lock:
				disk.Fail(c.N, syscall.EMFILE)
			}
		})
	}
	fullDisk := func(disk *crashfs.FS) { disk.SetCapacity(total(segments(t, disk, "db")) + 1000) }
	for name, trouble := range map[string]func(*crashfs.FS){"descriptors": noDescriptors, "space": fullDisk} {
		for policy, sync := range costlyPolicies {
			t.Run(name+"/"+policy, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := crashfs.New()
					var text strings.Builder
					b := newBucket(t, filestore.Options{FS: disk, Sync: sync, Log: logTo(&text)})
					b.overwrite(100, 50, 100)
					synctest.Wait()
					trouble(disk)
					failed := 0
					for range 300 {
						if err := b.try([]store.Record{b.record(100)}, b.newest-50); err != nil {
							require.NotErrorIs(t, err, store.ErrFailed)
							failed++
						}
						synctest.Wait()
					}
					require.Equal(t, name == "space", failed > 0, "the active segment grows without descriptors")
					require.Error(t, b.backend.Configure("b", bytes.Repeat([]byte("new"), 1000)))
					_, err := b.backend.Create("other", make([]byte, 3000))
					require.Error(t, err)
					require.True(t, name == "space" || strings.Contains(text.String(), "will retry"), text.String())
					b.check()

					disk.Before(nil)
					disk.SetCapacity(-1)
					time.Sleep(time.Minute) // compaction pauses after errors
					require.NoError(t, b.backend.Configure("b", []byte("new")))
					create(t, b.backend, "other")
					b.overwrite(100, 50, 100) // soon fills the active segment
					synctest.Wait()
					for revision := range b.want {
						if revision+50 < b.newest {
							b.put(0, revision)
						}
					}
					synctest.Wait()
					require.Less(t, total(segments(t, disk, "db")), int64(20_000), "compaction continues")
					b.check()
					b.reopen()
				})
			})
		}
	}
}

// Some calls of the file system fail in turn, or each with -crash.all. The bucket keeps every acknowledged append
// and shows no others, both in the same process and after a crash. After a power cut this holds with
// SyncAlways. With other policies the newest appends can be lost.
//
// One append can come back as a whole: the one that made the store fail permanently.
func TestEachCallFails(t *testing.T) {
	t.Parallel()
	for i, c := range []struct {
		name string
		sync filestore.SyncPolicy
		fail func(disk *crashfs.FS, n int)
	}{
		{"once", filestore.SyncAlways(), func(disk *crashfs.FS, n int) { disk.Fail(n, syscall.EIO) }},
		{"compressed", filestore.SyncAlways(), func(disk *crashfs.FS, n int) { disk.Fail(n, syscall.EIO) }},
		{"short", filestore.SyncAlways(), func(disk *crashfs.FS, n int) { disk.FailShort(n, 50, syscall.ENOSPC) }},
		{"forever", filestore.SyncAlways(), func(disk *crashfs.FS, n int) { disk.FailFrom(n, syscall.EIO) }},
		{"unsynced", filestore.SyncNever(), func(disk *crashfs.FS, n int) { disk.Fail(n, syscall.EIO) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			for n := 1 + i%stride(7); ; n += stride(7) {
				r := &faultyRun{rng: rand.New(rand.NewPCG(1, uint64(n))), compressed: c.name == "compressed"}
				synctest.Test(t, func(t *testing.T) { r.run(t, c.sync, func(disk *crashfs.FS) { c.fail(disk, disk.Calls()+n) }) })
				if r.calls < n {
					break
				}
			}
		})
	}
}

// A faultyRun appends to a bucket on a disk that has a fault.
type faultyRun struct {
	*bucket
	rng    *rand.Rand
	calls  int                       // since the fault was set
	states []map[uint64]store.Record // after each append
	acked  int                       // index of the last acknowledged state

	compressed bool // compression is turned on before the fault
}

func (r *faultyRun) run(t *testing.T, sync filestore.SyncPolicy, fault func(disk *crashfs.FS)) {
	disk := crashfs.New()
	disk.SetRand(r.rng)
	r.bucket = newBucket(t, filestore.Options{FS: disk, Sync: sync})
	r.overwrite(5, 5, 100)
	r.reopen()
	r.compress(r.compressed)
	fault(disk)
	r.calls = -disk.Calls()
	r.states = append(r.states, maps.Clone(r.want))
	failed := false
	for i := range 12 {
		recs := []store.Record{r.record(100 + 50*i), r.record(10)}
		trim := []uint64{r.newest - 8, r.newest - 7}
		err := r.try(recs, trim...)
		if err == nil {
			require.False(t, failed)
			r.acked = len(r.states)
			r.states = append(r.states, maps.Clone(r.want))
		} else if errors.Is(err, store.ErrFailed) && !failed {
			failed = true
			back := &bucket{ValueReader: acceptAll{}, want: maps.Clone(r.want)}
			require.NoError(t, back.try(recs, trim...))
			r.states = append(r.states, back.want)
		}
		if i%5 == 0 {
			synctest.Wait()
		}
	}
	for revision, rec := range r.want {
		value, err := r.Value(revision)
		if err != nil { // the faulty call
			value, err = r.Value(revision)
		}
		require.NoError(t, err)
		require.Equal(t, string(rec.Value), string(value))
	}
	r.requireState("after a crash", disk.Everything(), r.acked)
	for range 2 {
		if sync == filestore.SyncAlways() {
			r.requireState("after a power cut", disk.Mix(r.rng), r.acked)
		} else {
			r.requireState("after a power cut", disk.Mix(r.rng), 0)
		}
	}
	_ = r.backend.Close()
	r.requireState("after Close", disk.Everything(), r.acked)
	r.calls += disk.Calls()
}

// requireState requires the state after some append, from index least on.
func (r *faultyRun) requireState(when string, disk *crashfs.FS, least int) {
	r.Helper()
	got := map[uint64]store.Record{}
	for _, rec := range mustRead(r, "db", filestore.Options{FS: disk})["b"].Records {
		got[rec.Revision] = rec
	}
	if !slices.ContainsFunc(r.states[least:], func(s map[uint64]store.Record) bool { return reflect.DeepEqual(s, got) }) {
		require.Equal(r, r.states[r.acked], got, when)
	}
}

// An opening that fails at any call does not prevent the next one, even after a power cut.
func TestOpeningThatFails(t *testing.T) {
	x := newSound(t)
	records, crashed := x.want["Log"].Records, x.disk.Everything()
	file, at := locate(t, crashed, records[len(records)-1].Value)
	flip(t, crashed, file, at) // makes the last append incomplete
	want := mustRead(t, "db", filestore.Options{FS: crashed.Everything()})
	for n := 1; ; n += stride(1) {
		disk := crashed.Everything()
		rng := rand.New(rand.NewPCG(1, uint64(n)))
		disk.SetRand(rng)
		disk.Fail(n, syscall.EIO)
		_, err := read("db", filestore.Options{FS: disk})
		for range 3 {
			require.Equal(t, want, mustRead(t, "db", filestore.Options{FS: disk.Mix(rng)}), "call %d: %v", n, err)
		}
		require.Equal(t, want, mustRead(t, "db", filestore.Options{FS: disk.Everything()}), "call %d: %v", n, err)
		if disk.Calls() < n {
			return
		}
	}
}

// A bucket does not exist after a failed Create, and is unchanged after a failed change. After
// ErrFailed the next opening finds the old state or the new one.
func TestChangesThatFail(t *testing.T) {
	for name, change := range map[string]func(b *filestore.Backend) error{
		"create":    func(b *filestore.Backend) error { _, err := b.Create("c", nil); return err },
		"configure": func(b *filestore.Backend) error { return b.Configure("b", []byte("new")) },
		"delete":    func(b *filestore.Backend) error { return b.Delete("b") },
	} {
		t.Run(name, func(t *testing.T) {
			for n := 1; ; n++ {
				disk := crashfs.New()
				b := newBucket(t, filestore.Options{FS: disk})
				b.put(10)
				before := mustBuckets(t, b.backend)
				n := disk.Calls() + n
				disk.Fail(n, syscall.EIO)
				err := change(b.backend)
				if disk.Calls() < n {
					return
				}
				after := mustBuckets(t, b.backend)
				require.Equal(t, err == nil, !reflect.DeepEqual(before, after))
				for _, disk := range []*crashfs.FS{disk.Everything(), disk.Strict()} {
					found := mustBuckets(t, open(t, "db", filestore.Options{FS: disk}))
					require.True(t, reflect.DeepEqual(found, after) || errors.Is(err, store.ErrFailed), "%v, then found %v", err, found)
				}
				if err != nil && !errors.Is(err, store.ErrFailed) {
					require.NoError(t, change(b.backend), "again")
				}
			}
		})
	}
}

// acceptAll is a log that accepts every append.
type acceptAll struct{ store.ValueReader }

func (acceptAll) Append([]store.Record, []uint64) error { return nil }
func (acceptAll) Publish()                              {}

// An invalid append is rejected and changes nothing.
func TestCallersErrors(t *testing.T) {
	b := newBucket(t, filestore.Options{})
	b.overwrite(5, 5, 100)
	large := make([]byte, 1<<20)
	tooLarge := make([]store.Record, format.MaxFrame/len(large))
	for i := range tooLarge {
		tooLarge[i] = store.Record{Revision: b.newest + uint64(i) + 1, Operation: store.Put, Key: "k", Value: large}
	}
	put := store.Record{Revision: 100, Operation: store.Put, Key: "k"}
	older, last := put, put
	older.Revision, last.Revision = 5, store.MaxRevision+1
	for _, c := range []struct {
		recs []store.Record
		want error
	}{
		{tooLarge, store.ErrTooLarge},
		{[]store.Record{older}, store.ErrOrder},
		{[]store.Record{put, put}, store.ErrOrder},
		{[]store.Record{last}, store.ErrOrder},
	} {
		require.ErrorIs(t, b.try(c.recs, 1), c.want)
		b.put(10)
	}
	b.check()
	b.reopen()
}

// A failed sync is permanent, because the state of the disk is unknown. The next opening copies all
// frames to a new file.
func TestFailedSyncIsFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, Sync: filestore.SyncEvery(time.Second)})
		b.put(100)
		disk.Fail(disk.Calls()+1, syscall.EIO)
		synctest.Sleep(time.Second)

		calls := disk.Calls()
		for _, err := range []error{b.try([]store.Record{b.record(1)}), b.try(nil, 1), b.backend.Configure("b", nil)} {
			require.ErrorIs(t, err, store.ErrFailed)
			require.ErrorIs(t, err, syscall.EIO)
		}
		require.Equal(t, calls, disk.Calls(), "no more calls reach the disk")
		b.check()
		require.ErrorIs(t, b.backend.Close(), syscall.EIO)
		require.Empty(t, disk.Unclosed())

		b.open()
		b.opts.FS = disk.Strict()
		b.open()
	})
}

// If the disk is full for a sync, the next write copies everything to a new file, and so does Close. The
// old file stays as it is, because the blocks concerned are lost.
func TestFullDuringSync(t *testing.T) {
	for name, policy := range map[string]filestore.SyncPolicy{"always": filestore.SyncAlways(), "every": filestore.SyncEvery(time.Second)} {
		for _, closing := range []bool{false, true} {
			for _, cause := range []error{syscall.EDQUOT, syscall.ENOSPC} {
				t.Run(fmt.Sprintf("%s/closing=%v/%v", name, closing, cause), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						disk := crashfs.New()
						disk.SetRand(rand.New(rand.NewPCG(1, 1))) // a failed sync writes a part
						b := newBucket(t, filestore.Options{FS: disk, Sync: policy, SegmentSize: 1 << 20})
						b.overwrite(50, 20, 100)
						synctest.Wait()
						failing := true
						disk.Before(func(c crashfs.Call) {
							if failing && c.Kind == crashfs.Sync && strings.HasSuffix(c.Name, ".seg") {
								failing = false
								disk.Fail(c.N, cause)
							}
						})
						b.put(100) // with SyncAlways it tries again
						if name != "always" {
							synctest.Sleep(time.Minute)
						}
						require.False(t, failing)
						b.check()
						if closing {
							b.reopen()
						} else {
							b.put(100, b.newest)
							require.NoError(t, b.ValueReader.(store.Syncer).Sync())
							b.check()
						}
						b.opts.FS = disk.Strict()
						b.open()
					})
				})
			}
		}
	}
}

// fullDisk returns a disk that is full for every call since a bucket has written without a sync.
func fullDisk(t *testing.T) (*crashfs.FS, *bucket) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk, Sync: filestore.SyncEvery(time.Second), SegmentSize: 1 << 20})
	b.put(100)
	disk.FailFrom(disk.Calls()+1, syscall.ENOSPC)
	time.Sleep(time.Minute)
	return disk, b
}

// While the disk is full for every call, appends and Close fail. When there is space, everything becomes durable.
func TestDiskIsFullForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, b := fullDisk(t)
		for range 3 {
			err := b.try([]store.Record{b.record(1)})
			require.ErrorIs(t, err, syscall.ENOSPC)
			require.NotErrorIs(t, err, store.ErrFailed)
			b.check()
		}
		disk.FailFrom(0, nil)
		b.put(10)
		time.Sleep(time.Minute)
		b.opts.FS = disk.Strict()
		b.open()
		require.NoError(t, b.backend.Close())
	})
}

// Close copies a segment that could not be synced, or returns an error.
func TestCloseWhileDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, b := fullDisk(t)
		require.ErrorIs(t, b.try([]store.Record{b.record(1)}), syscall.ENOSPC)
		require.ErrorIs(t, b.backend.Close(), syscall.ENOSPC)
		disk.FailFrom(0, nil)
		b.open()
		b.reopen()
	})
}

// Opening a log with a torn tail reports and removes it.
func TestTornTail(t *testing.T) {
	disk := crashfs.New()
	var text strings.Builder
	b := newBucket(t, filestore.Options{FS: disk, Log: logTo(&text)})
	b.put(100)
	b.put(100)
	file, at := locate(t, disk, b.want[2].Value)
	b.opts.FS = disk.Everything()
	flip(t, b.opts.FS.(*crashfs.FS), file, at)
	delete(b.want, 2)
	b.open()
	require.Contains(t, text.String(), "incomplete write")
	require.Contains(t, text.String(), fmt.Sprintf("file=%s", filepath.Clean(file)))
	text.Reset()
	b.reopen()
	require.Empty(t, text.String())
}

// An append that fails after a part of its bytes leaves none of them. Else the file would have more
// than the manifest says when the bucket is closed.
func TestFailedWriteLeavesNothing(t *testing.T) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk, Sync: filestore.SyncNever(), SegmentSize: 1 << 20})
	b.put(100)
	disk.FailShort(disk.Calls()+1, 1000, syscall.ENOSPC)
	require.ErrorIs(t, b.try([]store.Record{b.record(2000)}), syscall.ENOSPC)
	b.reopen()
}

// With SyncAlways a power cut does not bring back what was trimmed, even without a new record.
func TestTrimIsSynced(t *testing.T) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk, Sync: filestore.SyncAlways(), SegmentSize: 1 << 20})
	b.put(100)
	b.put(100)
	require.NoError(t, b.try(nil, 1))
	require.Len(t, mustRead(t, "db", filestore.Options{FS: disk.Strict()})["b"].Records, 1)
}

// If the sync of an append fails, the append is removed. It does not come back after a power cut.
func TestFailedSyncLeavesNothing(t *testing.T) {
	for seed := range uint64(30) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, Sync: filestore.SyncAlways()})
		b.put(100)
		disk.SetRand(rand.New(rand.NewPCG(seed, 0))) // a failed sync writes a part
		disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.Sync {
				disk.Before(nil)
				disk.Fail(c.N, syscall.EIO)
			}
		})
		require.ErrorIs(t, b.try([]store.Record{b.record(100)}), syscall.EIO)
		states := mustRead(t, "db", filestore.Options{FS: disk.Strict()})
		require.Len(t, states["b"].Records, 1, "seed %d", seed)
	}
}
