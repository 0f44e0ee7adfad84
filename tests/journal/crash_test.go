package journal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// crashes runs work, and returns the crashes before a sample of its changes. Calls that create or
// remove the journal are rare, so it takes a greater share of them.
func (s *service) crashes(oneIn int, work func()) (crashes []crash) {
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(1, 2))
	s.before(func(c crashfs.Call) {
		mu.Lock()
		defer mu.Unlock()
		isRare := isOfJournal(c) && c.Kind != crashfs.WriteAt && c.Kind != crashfs.Sync
		if c.Kind.Changes() && (rng.IntN(oneIn) == 0 || isRare && rng.IntN(3) == 0) {
			crashes = append(crashes, s.kill())
		}
	})
	work()
	s.before(nil)
	return crashes
}

// busyCrashes returns crashes during appends, rotations, compactions, checkpoints and Close.
func busyCrashes(t *testing.T) []crash {
	s := start(t, kv.SegmentSize(64<<10))
	return s.crashes(testsize.Scale(600, 120, 15), func() {
		require.NoError(t, s.write(60, 25))
		require.NoError(t, s.db.Close())
	})
}

func (c crash) withoutJournal() crash {
	c = c.strict()
	_ = c.disk.Remove(journal) // it may have none
	return c
}

func TestEveryReaderSeesTheSameAfterAPowerCut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		needed := 0
		for n, killed := range busyCrashes(t) {
			c := killed.mix(n)
			if n%2 == 0 {
				c = killed.strict()
			}
			if _, err := c.withoutJournal().read(kv.OpenReadOnly, dir); err != nil {
				needed++
			}
			want := c.mustRead(t, kv.OpenReadOnly)
			require.Equal(t, want, c.mustRead(t, kv.OpenReadOnly, kv.Live()))
			require.Equal(t, want, c.mustRead(t, kv.OpenReadOnly, kv.LoadOnDemand()))
			tools := filestore.ToolOptions{FS: c.disk}
			report, err := filestore.Verify(t.Context(), dir, tools)
			require.NoError(t, err)
			require.NoError(t, report.Err())
			_, err = filestore.Repair(t.Context(), dir, "repaired", tools)
			require.NoError(t, err)
			c.restoreArchive(t, "restored")
			c.restoreArchive(t, "restored live", kv.Live())
			for _, copied := range []string{"repaired", "restored", "restored live"} {
				found, err := c.read(kv.OpenReadOnly, copied)
				require.NoError(t, err, copied)
				require.Equal(t, want, found, copied)
			}
			require.Equal(t, want, c.mustRead(t, kv.Open))
		}
		require.Positive(t, needed, "no power cut has needed the journal, so the test is blind")
	})
}

// restoreArchive copies the database of a crash through an archive.
func (c crash) restoreArchive(t *testing.T, to string, opts ...kv.OpenOption) {
	db, err := kv.OpenReadOnly(dir, append(opts, kv.FileSystem(c.disk))...)
	require.NoError(t, err)
	defer db.Close()
	var archive bytes.Buffer
	require.NoError(t, db.Backup(t.Context(), &archive))
	require.NoError(t, filestore.Restore(t.Context(), &archive, to, filestore.ToolOptions{FS: c.disk}))
}

// powerCut returns a disk whose segments need the journal.
func powerCut(t *testing.T) (c crash) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		c = s.kill().strict()
	})
	_, err := c.withoutJournal().read(kv.OpenReadOnly, dir)
	require.ErrorIs(t, err, errLost)
	return c
}

// The files are real ones here, which are mapped.
func TestPointOfAnotherProcessAfterAPowerCut(t *testing.T) {
	t.Parallel()
	c := powerCut(t)
	root := save(t, c.disk)
	db, err := kv.OpenReadOnly(filepath.Join(root, dir), kv.Live())
	require.NoError(t, err)
	defer db.Close()
	repo := filepath.Join(root, "repo")
	backup, err := kvbackup.Start(db, repo, kvbackup.Options{Keep: time.Hour})
	require.NoError(t, err)
	_, err = backup.Save(t.Context())
	require.NoError(t, errors.Join(err, backup.Close()))
	point, _, err := kvbackup.Open(t.Context(), repo, time.Time{})
	require.NoError(t, err)
	defer point.Close()
	_, err = c.check(point)
	require.NoError(t, err)

	// The reader follows the recovery.
	_, err = c.check(db)
	require.NoError(t, err)
	writer, err := kv.Open(filepath.Join(root, dir))
	require.NoError(t, err)
	defer writer.Close()
	require.NoFileExists(t, filepath.Join(root, journal))
	for _, each := range []*kv.DB{writer, db} {
		_, err = c.check(each)
		require.NoError(t, err)
	}
}

// The first crash is a power cut or a kill, and the second a power cut during the recovery.
func TestSecondCrashDuringRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(3, 4))
		for n, c := range busyCrashes(t) {
			if n%3 > 0 {
				c = c.mix(n)
			}
			undisturbed := crash{c.disk.Everything(), c.writes}
			db, err := kv.Open(dir, on(undisturbed.disk)...)
			require.NoError(t, err)
			require.False(t, hasJournal(undisturbed.disk), "Open recovers, even if no bucket is used")
			calls := undisturbed.disk.Calls()
			undisturbed.strict().mustRead(t, kv.OpenReadOnly)
			require.NoError(t, db.Close())

			c.disk.StopAt(c.disk.Calls() + 1 + rng.IntN(calls))
			_, _ = c.read(kv.Open, dir) // the power fails
			c = c.mix(n)
			require.Equal(t, c.mustRead(t, kv.OpenReadOnly), c.mustRead(t, kv.Open))
			require.False(t, hasJournal(c.disk.Strict()))
		}
	})
}

func TestWritesAreInvisibleUntilTheJournalIsSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		live, err := kv.OpenReadOnly(dir, kv.FileSystem(s.disk), kv.Live())
		require.NoError(t, err)
		defer live.Close()
		release := make(chan struct{})
		s.before(func(c crashfs.Call) {
			if c.Kind == crashfs.Sync && isOfJournal(c) {
				<-release
			}
		})
		var writing sync.WaitGroup
		writing.Go(func() { require.NoError(t, s.write(1, 0)) })
		time.Sleep(10 * fsync)
		c, waiting := s.kill(), 0
		for _, writes := range c.writes {
			if last := &writes[len(writes)-1]; *last == unknown {
				*last = rejected // so check fails if it is visible
				waiting++
			}
		}
		_, ownErr := c.check(s.db)
		_, liveErr := c.check(live)
		close(release)
		writing.Wait()
		require.Positive(t, waiting)
		require.NoError(t, errors.Join(ownErr, liveErr))
	})
}

func TestCorruptJournalIsReported(t *testing.T) {
	t.Parallel()
	intact := powerCut(t)
	data, err := intact.disk.ReadFile(journal)
	require.NoError(t, err)
	end := len(bytes.TrimRight(data, "\x00"))
	for at := 0; at < end; at += 1 + at/3 {
		c := intact.strict()
		flipped := bytes.Clone(data)
		flipped[at] ^= 0x40
		require.NoError(t, c.disk.WriteFile(journal, flipped))
		report, err := filestore.Verify(t.Context(), dir, filestore.ToolOptions{FS: c.disk})
		require.NoError(t, err)
		if len(report.Damage) == 0 { // as in a segment, that cannot be told from a torn write
			require.Greater(t, at, end-buckets*400, "only the last group can pass for a torn tail")
			require.Contains(t, report.TornTails[0].File, "JOURNAL")
			continue
		}
		require.Contains(t, report.Damage[0].File, "JOURNAL", "byte %d", at)
		_, readErr := c.read(kv.OpenReadOnly, dir)
		_, liveErr := c.read(kv.OpenReadOnly, dir, kv.Live())
		_, writeErr := c.read(kv.Open, dir)
		for _, err := range []error{readErr, liveErr, writeErr} {
			require.True(t, errors.Is(err, kv.ErrCorrupt) || errors.Is(err, store.ErrFormatVersion), "byte %d: %v", at, err)
			require.ErrorContains(t, err, "JOURNAL")
		}
		require.True(t, hasJournal(c.disk))
	}
}

func TestRepairContinuesAfterCorruptionInTheJournal(t *testing.T) {
	c := powerCut(t)
	data, err := c.disk.ReadFile(journal)
	require.NoError(t, err)
	n := len(c.writes[3]) - recent
	data[bytes.Index(data, valueOf(3, n))] ^= 1
	require.NoError(t, c.disk.WriteFile(journal, data))
	report, err := filestore.Repair(t.Context(), dir, "repaired", filestore.ToolOptions{FS: c.disk})
	require.NoError(t, err)
	require.Contains(t, report.Damage[0].File, "JOURNAL")
	lost := map[string][]filestore.Revisions{}
	for _, d := range report.Damage {
		lost[d.Bucket] = append(lost[d.Bucket], d.Lost...)
	}
	require.Equal(t, []filestore.Revisions{{First: uint64(2*n + 1), Last: uint64(2*n + 2)}}, lost["3"])
	c.writes[3][n] = unknown // the other buckets of the corrupt group keep their writes
	_, err = c.read(kv.OpenReadOnly, "repaired")
	require.NoError(t, err)
}

// One bucket writes once among the busy ones, so no later frame of it shows a hole. Whichever bit of the
// journal is flipped, Repair loses at most one write, and its report names that.
func TestRepairNamesEachBucketThatHasLostAWrite(t *testing.T) {
	t.Parallel()
	var intact crash
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		var writers sync.WaitGroup
		for i := range buckets {
			writers.Go(func() {
				for range min(1+4*i, 5) {
					assert.NoError(t, s.put(i))
				}
			})
		}
		writers.Wait()
		intact = s.kill().strict()
	})
	data, err := intact.disk.ReadFile(journal)
	require.NoError(t, err)
	lastOfQuietBucket := bytes.Index(data, valueOf(0, len(intact.writes[0])-1))
	rng := rand.New(rand.NewPCG(5, 6))
	offsets := []int{0, 20, max(lastOfQuietBucket, 0)}
	for range testsize.Pick(20, 300) {
		offsets = append(offsets, rng.IntN(len(bytes.TrimRight(data, "\x00"))))
	}
	for _, at := range offsets {
		c := intact.strict()
		flipped := bytes.Clone(data)
		flipped[at] ^= 1 << rng.IntN(8)
		require.NoError(t, c.disk.WriteFile(journal, flipped))
		report, err := filestore.Repair(t.Context(), dir, "repaired", toolOn(c.disk))
		require.NoError(t, err)
		if len(report.TornTails) > 0 && len(report.Damage) == 0 {
			continue // the last group passes for a torn write
		}
		missing := c.missingWrites(t, "repaired")
		require.LessOrEqual(t, len(missing), 1, "byte %d", at)
		for _, w := range missing {
			require.True(t, isReportedLost(report, strconv.Itoa(w.bucket), uint64(2*w.n+1)), "byte %d: %+v in %+v", at, w, report.Damage)
		}
	}
}

// A writeID is the write n of a bucket of the service.
type writeID struct{ bucket, n int }

func (c crash) missingWrites(t *testing.T, dir string) (missing []writeID) {
	db, err := kv.OpenReadOnly(dir, on(c.disk)...)
	require.NoError(t, err)
	defer db.Close()
	for i, writes := range c.writes {
		b, err := db.Bucket(t.Context(), strconv.Itoa(i))
		require.NoError(t, err)
		for n := range writes {
			if _, err := b.Get(t.Context(), strconv.Itoa(n)); err != nil {
				missing = append(missing, writeID{i, n})
			}
		}
	}
	return missing
}

func isReportedLost(report *filestore.Report, bucket string, revision uint64) bool {
	for _, d := range report.Damage {
		for _, lost := range d.Lost {
			if d.Bucket == bucket && lost.First <= revision && revision <= lost.Last {
				return true
			}
		}
	}
	return false
}

func TestUnreadableJournalIsReported(t *testing.T) {
	c := powerCut(t)
	c.disk.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.ReadAt && isOfJournal(call) {
			c.disk.Fail(call.N, syscall.EIO)
		}
	})
	_, err := c.read(kv.Open, dir)
	require.ErrorIs(t, err, syscall.EIO)
	report, err := filestore.Repair(t.Context(), dir, "repaired", filestore.ToolOptions{FS: c.disk})
	require.NoError(t, err)
	require.ErrorIs(t, report.Damage[0].Err, syscall.EIO)
	for _, w := range c.missingWrites(t, "repaired") {
		require.True(t, isReportedLost(report, strconv.Itoa(w.bucket), uint64(2*w.n+1)), "%+v", w)
	}
	require.Contains(t, report.Damage[0].File, "JOURNAL")
}

// A badEnd can read only the first block of the journal.
type badEnd struct{ vfs.FS }

type badEndFile struct{ vfs.File }

func (d badEnd) Open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	if err == nil && filepath.Base(name) == filepath.Base(journal) {
		f = badEndFile{f}
	}
	return f, err
}

func (f badEndFile) ReadAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) > 4096 {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, off)
}

// The zeros that stand for the unreadable blocks look like the end of the journal.
func TestRepairReportsTheLossesInAnUnreadableEndOfTheJournal(t *testing.T) {
	c := powerCut(t)
	report, err := filestore.Repair(t.Context(), dir, "repaired", filestore.ToolOptions{FS: badEnd{c.disk}})
	require.NoError(t, err)
	for _, d := range report.Damage {
		require.ErrorIs(t, d.Err, syscall.EIO, d.Bucket)
	}
	missing := c.missingWrites(t, "repaired")
	require.NotEmpty(t, missing)
	for _, w := range missing {
		require.True(t, isReportedLost(report, strconv.Itoa(w.bucket), uint64(2*w.n+1)), "%+v", w)
	}
}

// The heads of the frames must say that the earlier ones were durable, although the segment was not
// synced. Otherwise a flipped bit would pass for a torn tail, and take all later writes with it.
func TestCorruptionAfterACheckpointIsNoTornTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		time.Sleep(2 * time.Second)
		c := s.kill().strict()
		value := valueOf(3, len(c.writes[3])-recent)
		names := filesWith(c.disk, string(value))
		require.Len(t, names, 1)
		data, err := c.disk.ReadFile(names[0])
		require.NoError(t, err)
		data[bytes.Index(data, value)] ^= 1
		require.NoError(t, c.disk.WriteFile(names[0], data))
		_, err = c.read(kv.OpenReadOnly, dir)
		require.ErrorIs(t, err, kv.ErrCorrupt)
	})
}

// Earlier releases would ignore the journal, so their version must be gone before it appears.
func TestJournalNeedsTheCurrentVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		for _, b := range s.buckets {
			_, err := b.Put(t.Context(), "k", nil, kv.KeyTTL(time.Hour))
			require.NoError(t, err)
		}
		require.NoError(t, s.db.Close())
		marker := filepath.Join(dir, "REVKV")
		text, err := s.disk.ReadFile(marker)
		require.NoError(t, err)
		require.NoError(t, s.disk.WriteFile(marker, append([]byte("revkv 4"), text[len("revkv 4"):]...)))
		s.open()
		s.before(func(c crashfs.Call) {
			if c.Kind == crashfs.Create && isOfJournal(c) {
				text, _ := s.disk.Strict().ReadFile(marker)
				if strings.HasPrefix(string(text), "revkv 4") {
					t.Error("a directory of version 4 has a journal")
				}
			}
		})
		time.Sleep(2 * time.Hour) // all buckets append tombstones at once
		s.fillJournal()
	})
}
