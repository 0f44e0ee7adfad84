package journal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// failNth makes the nth call fail that matches, and reports later whether there was one.
func (s *service) failNth(n int, err error, matches func(crashfs.Call) bool) (failed func() bool) {
	var seen atomic.Int64
	s.before(func(c crashfs.Call) {
		if matches(c) && seen.Add(1) == int64(n) {
			s.disk.FailShort(c.N, 40, err)
		}
	})
	return func() bool { return seen.Load() >= int64(n) }
}

// checkCrashes checks the disk after a kill and after power cuts.
func (s *service) checkCrashes() {
	s.t.Helper()
	c := s.kill()
	c.strict().mustRead(s.t, kv.Open)
	c.mix(s.disk.Calls()).mustRead(s.t, kv.Open)
	c.mustRead(s.t, kv.OpenReadOnly)
}

func TestNoWriteFailsWithTheJournal(t *testing.T) {
	t.Parallel()
	for _, fault := range []error{syscall.EIO, syscall.ENOSPC} {
		for n := 1; n <= 24; n += testsize.Scale(11, 1, 1) {
			t.Run(fmt.Sprint(fault, n), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := start(t)
					failed := s.failNth(n, fault, isOfJournal)
					require.NoError(t, s.write(24, 10))
					require.True(t, failed())
					s.checkCrashes()
					time.Sleep(time.Minute)
					require.False(t, hasJournal(s.disk.Strict()))
					s.fillJournal()
				})
			})
		}
	}
}

// Each change fails with some probability, so rollbacks and retries fail too.
func TestFaultsLoseNoWriteAndReviveNone(t *testing.T) {
	t.Parallel()
	periods := []int{3, 5, 7, 11, 19, 41, 97}
	for _, fault := range []error{syscall.EIO, syscall.ENOSPC} {
		for _, period := range testsize.Scale([]int{19}, periods, periods) {
			for _, kind := range []crashfs.Kind{crashfs.Sync, crashfs.WriteAt} {
				t.Run(fmt.Sprint(fault, period, kind), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						s := start(t)
						s.fillJournal()
						var calls atomic.Int64
						s.before(func(c crashfs.Call) {
							if c.Kind == kind && calls.Add(1)%int64(period) == 0 {
								s.disk.FailShort(c.N, 40, fault)
							}
						})
						_ = s.write(12, 5) // the service notes the outcomes
						_, err := s.kill().check(s.db)
						require.NoError(t, err)
						s.checkCrashes()
						_ = s.db.Close()
						s.checkCrashes()
					})
				})
			}
		}
	}
}

// breakSegments makes the fsyncs of a bucket fail.
func (s *service) breakSegments(bucket int, err error) {
	s.before(func(c crashfs.Call) {
		if c.Kind == crashfs.Sync && isOfSegment(c, bucket) {
			s.disk.Fail(c.N, err)
		}
	})
}

// requireGone checks that no file has a value of a bucket, now or after a power cut.
func (s *service) requireGone(bucket int) {
	s.t.Helper()
	require.Empty(s.t, filesWith(s.disk, secretOf(bucket)))
	require.Empty(s.t, filesWith(s.disk.Strict(), secretOf(bucket)))
	s.writes[bucket] = nil
}

var removals = map[string]func(s *service, bucket int) error{
	"Shred": func(s *service, bucket int) error { return s.buckets[bucket].Shred(s.t.Context(), ">") },
	"Purge and Compact": func(s *service, bucket int) error {
		b := s.buckets[bucket]
		ops := []kv.Op{kv.PurgeOp("last")}
		for n := range s.writes[bucket] {
			ops = append(ops, kv.PurgeOp(fmt.Sprint(n)))
		}
		if _, err := b.Apply(s.t.Context(), ops...); err != nil {
			return err
		}
		return b.Compact(s.t.Context())
	},
	"DeleteBucket": func(s *service, bucket int) (err error) {
		name := fmt.Sprint(bucket)
		if err := s.db.DeleteBucket(s.t.Context(), name); err != nil {
			return err
		}
		s.buckets[bucket], err = s.db.CreateBucket(s.t.Context(), kv.Config{Bucket: name})
		return err
	},
}

func TestRemovedValuesLeaveTheJournal(t *testing.T) {
	for name, remove := range removals {
		for _, fault := range []error{syscall.EIO, nil, syscall.ENOSPC}[:testsize.Scale(1, 3, 3)] {
			t.Run(fmt.Sprint(name, "/another bucket has ", fault), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := start(t)
					s.fillJournal()
					s.breakSegments(7, fault)
					for _, bucket := range []int{3, 4} {
						require.NoError(t, remove(s, bucket))
						require.Empty(t, filesWith(s.disk, secretOf(bucket)))
						data, _ := s.disk.Strict().ReadFile(journal)
						require.NotContains(t, string(data), secretOf(bucket))
						s.writes[bucket] = nil
					}
					require.Equal(t, fault != nil, hasJournal(s.disk))
					require.NoError(t, s.put(5))
					s.checkCrashes()
					if err := s.db.Close(); fault == nil {
						require.NoError(t, err)
					}
					s.checkCrashes()
				})
			})
		}
	}
}

func TestShredFailsWhileTheJournalHasItsValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		s.before(func(c crashfs.Call) {
			if c.Kind == crashfs.Remove && isOfJournal(c) {
				s.disk.Fail(c.N, syscall.EACCES)
			}
		})
		require.ErrorIs(t, s.buckets[3].Shred(t.Context(), ">"), syscall.EACCES)
		s.before(nil)
		require.NoError(t, s.buckets[3].Shred(t.Context(), ">"))
		s.requireGone(3)
	})
}

func TestJournalDisappearsWhenABucketRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		s.breakSegments(7, syscall.ENOSPC)
		time.Sleep(time.Minute)
		require.True(t, hasJournal(s.disk))
		s.checkCrashes()
		s.before(nil)
		time.Sleep(time.Minute)
		require.False(t, hasJournal(s.disk))
		s.checkCrashes()
		s.fillJournal()
	})
}

// One bucket cannot be copied after the power cut. The others do not keep their values in the
// journal for that.
func TestFailedRecoveryStaysLocal(t *testing.T) {
	c := powerCut(t)
	synctest.Test(t, func(t *testing.T) {
		s := &service{t: t, disk: c.disk, writes: c.writes}
		fail := func(c crashfs.Call) {
			if c.Kind == crashfs.Create && isOfSegment(c, 7) {
				s.disk.Fail(c.N, syscall.EACCES)
			}
		}
		s.disk.Before(fail)
		s.before(fail)
		s.open()
		require.NoError(t, s.buckets[3].Shred(t.Context(), ">"))
		s.requireGone(3)
		require.True(t, hasJournal(s.disk))
		s.checkCrashes()
		s.before(nil)
		require.NoError(t, s.put(7))
		time.Sleep(time.Minute)
		require.False(t, hasJournal(s.disk))
		s.checkCrashes()
	})
}

func usedBytes(disk *crashfs.FS) (bytes int64) {
	for _, f := range disk.Files() {
		bytes += f.Size
	}
	return bytes
}

func TestFullDiskCanBeFreed(t *testing.T) {
	t.Parallel()
	for _, afterPowerCut := range []bool{false, true} {
		for _, free := range []int64{0, 3 << 10, 100 << 10}[:testsize.Scale(1, 3, 3)] {
			t.Run(fmt.Sprint(afterPowerCut, free), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := start(t)
					s.fillJournal()
					var forRecovery int64
					if afterPowerCut {
						forRecovery = 16 << 10 // the segments lack more bytes than the reserve has
						c := s.kill().strict()
						reserve := filepath.Join(dir, ".reserve") // the system has written it back long ago
						data, err := s.disk.ReadFile(reserve)
						require.NoError(t, errors.Join(err, c.disk.WriteFile(reserve, data)))
						s = &service{t: t, disk: c.disk, writes: c.writes}
					}
					s.disk.SetCapacity(usedBytes(s.disk) + forRecovery + free)
					if afterPowerCut {
						s.open()
					}
					var err error
					for err == nil {
						err = s.write(20, 0)
					}
					require.NotErrorIs(t, err, kv.ErrReadOnly)
					synctest.Wait()
					err = nil // the other writers may have begun a new journal after the failure
					for i := 0; err == nil; i++ {
						err = s.put(i % buckets)
					}
					require.ErrorIs(t, err, syscall.ENOSPC)
					require.NotErrorIs(t, err, kv.ErrReadOnly)
					require.False(t, hasJournal(s.disk), "a write has failed while the journal took space")
					s.checkCrashes()
					for i := range buckets {
						require.NoError(t, removals["Purge and Compact"](s, i))
						s.writes[i] = nil
					}
					require.NoError(t, s.write(1, 0))
					s.checkCrashes()
				})
			})
		}
	}
}

// Sealing a segment takes space for its index, and only the copy after it frees some.
func TestFailingWritesDoNotDrainTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		for _, b := range s.buckets {
			for n := range 340 { // with garbage, and with more live bytes than the reserve has
				_, err := b.Put(t.Context(), fmt.Sprint(n%240), make([]byte, 120))
				require.NoError(t, err)
			}
		}
		s.disk.SetCapacity(usedBytes(s.disk))
		reserve := func() int {
			data, err := s.disk.ReadFile(filepath.Join(dir, ".reserve"))
			require.NoError(t, err)
			return len(data)
		}
		before := reserve()
		for _, b := range s.buckets {
			var err error
			for n := 0; err == nil; n++ {
				_, err = b.Put(t.Context(), fmt.Sprint("new.", n), make([]byte, 120))
			}
			require.ErrorIs(t, err, syscall.ENOSPC)
		}
		synctest.Wait()
		require.GreaterOrEqual(t, reserve(), before)
	})
}

// A full disk fails the fsync of an append and that of its rollback, which stops the bucket.
func TestStoppedBucketKeepsItsFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		s.breakSegments(7, syscall.ENOSPC)
		var err error
		for err == nil {
			err = s.put(7)
		}
		require.ErrorIs(t, err, kv.ErrReadOnly)
		time.Sleep(time.Minute)
		s.checkCrashes()
	})
}

// A writerFunc is the output of a logger.
type writerFunc func([]byte)

func (f writerFunc) Write(line []byte) (int, error) {
	f(line)
	return len(line), nil
}

func TestLoggerCanWriteToABucket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var s *service
		output := writerFunc(func(line []byte) { _, _ = s.buckets[0].Put(context.Background(), "log", line) })
		s = start(t, kv.Logger(slog.New(slog.NewTextHandler(output, &slog.HandlerOptions{Level: slog.LevelWarn}))))
		s.fillJournal()
		s.failNth(1, syscall.EIO, func(c crashfs.Call) bool { return isOfJournal(c) && c.Kind == crashfs.Sync })
		require.NoError(t, s.write(20, 0))
		e, err := s.buckets[0].Get(t.Context(), "log")
		require.NoError(t, err)
		require.Contains(t, string(e.Value), "journal")
	})
}
