package wal

import (
	"bytes"
	"context"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/compression"
	"github.com/revkv/kv/internal/disk/reserve"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// logWithSetting returns an empty log that does or does not compress.
func logWithSetting(t *testing.T, compress bool) (*Log, *testDisk) {
	disk := newTestDisk(t)
	l := createLog(t, newTestEnv(disk, syncNever))
	l.SetCompression(compress)
	return l, disk
}

func TestPrecompressedBlockIsUsedUntilItIsDropped(t *testing.T) {
	l, _ := logWithSetting(t, true)
	recs := paddedRecord(1, 1000)
	value := recs[0].Value
	l.Precompress(value)
	require.Same(t, &l.compress(recs)[0][0], &l.compress(recs)[0][0])

	l.DropPrecompressed(value)
	copy(value, "reused")
	require.Equal(t, compression.Encode(value), l.compress(recs)[0])
}

func TestPassCompressesTheShortestCompressibleValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk := logWithSetting(t, false)
		recs := recordsOf(1)
		recs[0].Value = bytes.Repeat([]byte{'.'}, compression.MinValue)
		require.NoError(t, commit(l, recs))
		l.SetCompression(true)

		require.NoError(t, l.Compact(t.Context()))

		require.False(t, disk.contains(t, recs[0].Value))
	})
}

func TestPassLowersTheVersionThatAFailedAppendHasRaised(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk := logWithSetting(t, true)
		disk.inject(t, fault{kind: crashfs.Rename}, segmentFault(crashfs.WriteAt, syscall.EIO))
		require.ErrorIs(t, commit(l, paddedRecord(1, 1000)), syscall.EIO)
		require.NoError(t, commit(l, recordsOf(1)))
		require.True(t, l.Manifest().Segments[0].Compressed)

		require.NoError(t, l.Compact(t.Context()))

		require.False(t, l.Manifest().Segments[0].Compressed)
	})
}

// A pass that lacks the space to decompress still removes garbage, and copies nothing else.
func TestOnlyDecompressionNeedsAFullReserve(t *testing.T) {
	for compressed, want := range map[bool]error{false: nil, true: syscall.ENOSPC} {
		synctest.Test(t, func(t *testing.T) {
			l, disk := logWithSetting(t, compressed)
			require.NoError(t, commit(l, append(paddedRecord(1, 1000), recordsOf(2)...), 2))
			require.NoError(t, l.Seal())
			require.NoError(t, commit(l, paddedRecord(3, reserve.BlockSize))) // too large for a merge
			clean := l.set.active
			depleteReserve(t, l.env, disk)
			l.SetCompression(false)

			require.ErrorIs(t, l.Compact(t.Context()), want)

			require.Equal(t, compressed, l.Manifest().Segments[0].Compressed)
			require.False(t, disk.contains(t, valueOf(2)))
			require.Equal(t, clean.Number, l.Manifest().Segments[1].Number)
		})
	}
}

// After a fatal error, no copy is removed, because a manifest may list it.
func TestDecompressionThatStopsTheLogIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk := logWithSetting(t, true)
		require.NoError(t, commit(l, paddedRecord(1, 1000)))
		l.SetCompression(false)
		require.NoError(t, l.Seal())
		full := fault{kind: crashfs.SyncDir, err: syscall.ENOSPC}
		disk.inject(t, fault{kind: crashfs.Rename}, full, full) // the new manifest, and the old one
		last := l.lastSegment

		require.ErrorIs(t, l.CompactSealed(t.Context()), store.ErrFailed)

		require.Equal(t, last+1, l.lastSegment)
	})
}

func TestSearchForCompressibleValuesStopsWithItsCaller(t *testing.T) {
	for name, stop := range map[string]func(*Log, context.CancelFunc){
		"cancelled": func(_ *Log, cancel context.CancelFunc) { cancel() },
		"closed":    func(l *Log, _ context.CancelFunc) { l.work.close() },
	} {
		runInBubble(t, name, func(t *testing.T) {
			l, disk := logWithSetting(t, false)
			for revision := range uint64(2) {
				require.NoError(t, commit(l, recordsOf(revision+1)))
				require.NoError(t, l.appender.sealEarly())
			}
			l.SetCompression(true)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			disk.inject(t, fault{kind: crashfs.ReadAt, then: func() { stop(l, cancel) }})

			require.Error(t, l.CompactSealed(ctx))

			synctest.Wait()
			require.NotContains(t, kindsOn(disk.takeCalls(), l.set.sealed[1].name), crashfs.ReadAt)
		})
	}
}

// Compaction can replace a segment during the search for compressible values.
func TestSearchLeavesARemovedSegmentAlone(t *testing.T) {
	l, disk := logWithSetting(t, true)
	seg := sealedSegment(t, l.directory, []uint64{1})
	seg.remove()
	disk.takeCalls()

	require.False(t, seg.isFullyCompressed())

	require.Empty(t, disk.takeCalls())
}
