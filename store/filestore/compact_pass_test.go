package filestore_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const secret = "a secret"

// withSecrets returns a bucket with a few trimmed secrets, in sealed segments and the active one.
func withSecrets(t *testing.T, disk *crashfs.FS, policy filestore.SyncPolicy) *bucket {
	b := newBucket(t, filestore.Options{FS: disk, Sync: policy, SegmentSize: 32 << 10})
	var trim []uint64
	for range 3 {
		b.overwrite(9, 100, 500)
		rec := b.record(0)
		rec.Key = secret
		rec.Value = []byte(secret)
		require.NoError(t, b.try([]store.Record{rec}))
		trim = append(trim, rec.Revision)
	}
	require.NoError(t, b.try(nil, trim...))
	synctest.Wait()
	require.Len(t, filesWithSecret(t, disk), 3)
	return b
}

func filesWithSecret(t *testing.T, disk *crashfs.FS) (paths []string) {
	for path := range segments(t, disk, "db") {
		data, err := disk.ReadFile(path)
		require.NoError(t, err)
		if bytes.Contains(data, []byte(secret)) {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

func TestCompactRemovesEveryTrimmedRecord(t *testing.T) {
	for name, policy := range policies {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				b := withSecrets(t, disk, policy)
				require.NoError(t, b.compacter().Compact(t.Context()))
				require.Empty(t, filesWithSecret(t, disk))

				before := segments(t, disk, "db")
				require.NoError(t, b.compacter().Compact(t.Context()))
				require.Equal(t, before, segments(t, disk, "db"), "nothing is left to rewrite")
				b.put(10)
				b.reopen()
			})
		})
	}
}

// A pin keeps the old files, but a backup omits them.
func TestCompactWithPin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := withSecrets(t, disk, filestore.SyncNever())
		finish := b.pin()
		require.NoError(t, b.compacter().Compact(t.Context()))
		var archive bytes.Buffer
		require.NoError(t, b.backend.Backup(t.Context(), &archive))
		require.NotContains(t, archive.String(), secret)
		finish()
		require.NoError(t, b.compacter().Compact(t.Context()))
		require.Empty(t, filesWithSecret(t, disk))
	})
}

// Compact does not wait for Publish, which its caller may be about to call.
func TestCompactBeforePublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := withSecrets(t, disk, filestore.SyncNever())
		require.NoError(t, b.Append([]store.Record{b.record(10)}, nil))
		require.NoError(t, b.compacter().Compact(t.Context()))
		require.Len(t, filesWithSecret(t, disk), 1, "the active segment")
	})
}

// Compact rewrites the intact segments, and reports a corrupt one every time.
func TestCompactReportsCorruptSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := withSecrets(t, disk, filestore.SyncNever())
		corrupt := filesWithSecret(t, disk)[0]
		f, err := disk.OpenWrite(corrupt)
		require.NoError(t, err)
		size, err := f.Size()
		require.NoError(t, err)
		_, err = f.WriteAt([]byte("other bytes"), size-20)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		for range 2 {
			require.ErrorIs(t, b.compacter().Compact(t.Context()), store.ErrCorrupt)
			require.Equal(t, []string{corrupt}, filesWithSecret(t, disk))
		}
	})
}

// Compact reports a replaced file that it cannot remove, and the next call retries.
func TestCompactRetriesRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := withSecrets(t, disk, filestore.SyncNever())
		stuck := filesWithSecret(t, disk)[0]
		disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.Remove && c.Name == stuck {
				disk.Fail(c.N, syscall.EACCES)
			}
		})
		require.ErrorIs(t, b.compacter().Compact(t.Context()), syscall.EACCES)
		require.Equal(t, b.directorySize(), b.compacter().Size())
		disk.Before(nil)
		require.NoError(t, b.compacter().Compact(t.Context()))
		require.Empty(t, filesWithSecret(t, disk))
		require.Equal(t, b.directorySize(), b.compacter().Size())
	})
}

// A cancelled Compact returns while the disk stalls, and starts no further step.
func TestCompactIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := withSecrets(t, disk, filestore.SyncNever())
		ctx, cancel := context.WithCancel(t.Context())
		before := filesWithSecret(t, disk)
		gate := make(chan struct{})
		disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.ReadAt && c.Name == before[0] {
				cancel()
				<-gate
			}
		})
		require.ErrorIs(t, b.compacter().Compact(ctx), context.Canceled)
		close(gate)
		synctest.Wait()
		require.Equal(t, before[1:], filesWithSecret(t, disk))
	})
}

// eachCallOfCompact runs a trial for the disk calls of Compact, with the number of the call.
func eachCallOfCompact(t *testing.T, trial func(t *testing.T, b *bucket, disk *crashfs.FS, call int)) {
	for name, policy := range policies {
		var calls int
		synctest.Test(t, func(t *testing.T) {
			disk := crashfs.New()
			b := withSecrets(t, disk, policy)
			before := disk.Calls()
			require.NoError(t, b.compacter().Compact(t.Context()))
			calls = disk.Calls() - before
		})
		for n := 1; n <= calls; n += stride(3) {
			t.Run(fmt.Sprintf("%s/%d", name, n), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := crashfs.New()
					b := withSecrets(t, disk, policy)
					require.NoError(t, b.ValueReader.(store.Syncer).Sync())
					trial(t, b, disk, disk.Calls()+n)
				})
			})
		}
	}
}

// checkImage requires that a disk has the records of b, and that Compact removes the secrets.
func checkImage(t *testing.T, b *bucket, image *crashfs.FS) {
	after := *b
	after.opts.FS = image
	after.open()
	require.NoError(t, after.compacter().Compact(t.Context()))
	require.Empty(t, filesWithSecret(t, image))
	require.NoError(t, after.backend.Close())
}

func TestCrashDuringCompact(t *testing.T) {
	t.Parallel()
	eachCallOfCompact(t, func(t *testing.T, b *bucket, disk *crashfs.FS, call int) {
		disk.StopAt(call)
		_ = b.compacter().Compact(t.Context()) // it may have completed
		synctest.Wait()
		checkImage(t, b, disk.Strict())
		checkImage(t, b, disk.Mix(rand.New(rand.NewPCG(1, uint64(call)))))
		checkImage(t, b, disk.Everything())
	})
}

// After a failed call no record is lost, and Compact reports success only if the secrets are gone.
func TestFaultDuringCompact(t *testing.T) {
	t.Parallel()
	for _, fault := range []error{syscall.EIO, syscall.ENOSPC} {
		eachCallOfCompact(t, func(t *testing.T, b *bucket, disk *crashfs.FS, call int) {
			disk.Fail(call, fault)
			err := b.compacter().Compact(t.Context())
			synctest.Wait()
			disk.Fail(call, nil) // Compact may have made fewer calls this time
			if err == nil {
				require.Empty(t, filesWithSecret(t, disk))
			}
			checkImage(t, b, disk.Strict())
		})
	}
}
