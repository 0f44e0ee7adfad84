package salvage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/bucketdir"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
)

// fill writes two sealed segments and an active one. Revision 2 is trimmed.
func (f *fixture) fill() {
	f.sealed(puts(1, 2, 3), puts(4))
	f.sealed(puts(5, 6), frame{trimmed: []uint64{2}})
	f.active(puts(7, 8, 9), puts(10))
}

// TestLosses checks how much each kind of corruption loses, and that the report says so.
func TestLosses(t *testing.T) {
	all := []uint64{1, 3, 4, 5, 6, 7, 8, 9, 10}
	for name, test := range map[string]struct {
		corrupt func(f *fixture)
		want    findings
	}{
		"nothing": {
			func(*fixture) {},
			findings{intact: all},
		},
		"a header": {
			func(f *fixture) { f.flip(position{1, 0}) },
			findings{intact: all, corruptions: 1},
		},
		"an index": {
			func(f *fixture) { f.flip(f.index(2)) },
			findings{intact: all, corruptions: 1},
		},
		"the head of an indexed frame": {
			func(f *fixture) { f.flip(f.heads[1]) },
			findings{intact: all, corruptions: 1},
		},
		"a trimmed record": {
			func(f *fixture) { f.flip(f.ends[2]) },
			findings{intact: all, corruptions: 1},
		},
		"indexed records": {
			func(f *fixture) { f.flip(f.ends[1], f.ends[5], f.ends[6]) },
			findings{intact: []uint64{3, 4, 7, 8, 9, 10}, lost: []Range{{1, 1}, {5, 6}}, corruptions: 2},
		},
		"a record and its index": {
			func(f *fixture) { f.flip(f.ends[2], f.index(1)) },
			findings{intact: []uint64{1, 4, 5, 6, 7, 8, 9, 10}, lost: []Range{{2, 3}}, corruptions: 2},
		},
		"a durable record of the active segment": {
			func(f *fixture) { f.flip(f.ends[8]) },
			findings{intact: []uint64{1, 3, 4, 5, 6, 7, 10}, lost: []Range{{8, 9}}, corruptions: 1},
		},
		"the last frame": {
			func(f *fixture) { f.cut(f.ends[10]) },
			findings{intact: all[:8], tornTails: 1},
		},
		"the end of a sealed segment": {
			func(f *fixture) { f.cut(f.heads[4]) },
			findings{intact: []uint64{1, 3, 5, 6, 7, 8, 9, 10}, lost: []Range{{4, 4}}, corruptions: 2},
		},
		"a segment with a tombstone": {
			func(f *fixture) { f.remove(segmentPath(2)) },
			findings{intact: []uint64{1, 2, 3, 4, 7, 8, 9, 10}, lost: []Range{{5, 6}}, corruptions: 1},
		},
		"the active segment": {
			func(f *fixture) { f.remove(segmentPath(3)) },
			findings{intact: all[:5], lost: []Range{{7, math.MaxUint64}}, corruptions: 1},
		},
		"the manifest": {
			func(f *fixture) { f.remove(bucketdir.ManifestPath(bucketDir)) },
			findings{intact: all, corruptions: 1},
		},
	} {
		for _, compress := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/compressed=%t", name, compress), func(t *testing.T) {
				f := newFixture(t)
				f.compress = compress
				f.fill()
				test.corrupt(f)
				_, got := f.scan(f.disk, Options{})
				require.Equal(t, test.want, got)
			})
		}
	}
}

func TestLossEndsWithTheNewestRevisionOfAClosedLog(t *testing.T) {
	f := newFixture(t)
	f.sealed(puts(1))
	f.sealed(puts(2, 5))
	f.remove(segmentPath(2))
	b, got := f.scan(f.disk, Options{})
	require.Equal(t, []Range{{2, 5}}, got.lost)
	require.EqualValues(t, 5, b.Newest)
}

// Without a manifest, the inputs and the output of a compaction can both be found.
func TestHeadersReplaceTheManifest(t *testing.T) {
	f := newFixture(t)
	f.sealed(puts(1, 2))
	f.sealed(puts(3, 4))
	f.sealed(puts(2, 3))
	f.remove(bucketdir.ManifestPath(bucketDir))
	b, got := f.scan(f.disk, Options{})
	require.Equal(t, []uint64{1, 2, 3, 4}, got.intact)
	require.Nil(t, b.Manifest)
	require.Equal(t, "b", b.Name)
	require.EqualValues(t, 4, b.Newest)
	require.Equal(t, "config 3", string(b.HeaderConfig))
	require.Equal(t, segmentPath(3), b.HeaderConfigFile)
}

func TestInvalidKeyLosesOnlyItsRecord(t *testing.T) {
	f := newFixture(t)
	f.fill()
	_, got := f.scan(f.disk, Options{CheckKey: func(key string) error {
		if key == "key.5" || key == "key.8" {
			return errors.New("invalid")
		}
		return nil
	}})
	require.Equal(t, []uint64{1, 3, 4, 6, 7, 9, 10}, got.intact)
	require.Equal(t, []Range{{5, 5}, {8, 8}}, got.lost)
}

func TestAbsentBuckets(t *testing.T) {
	f := newFixture(t)
	b, _ := f.scan(f.disk, Options{})
	require.True(t, b.Absent, "the directory is empty")

	f.fill()
	b, got := f.scan(f.disk, Options{Absent: func(config []byte) bool { return string(config) == "config" }})
	require.True(t, b.Absent)
	require.Zero(t, got)
}

func TestUnreadableBlockLosesOnlyItsRecords(t *testing.T) {
	f := newFixture(t)
	f.valueSize = 1500
	f.sealed(puts(1, 2, 3, 4), puts(5, 6, 7, 8))
	bad := badFS{f.disk, blockSize, 2 * blockSize}
	_, got := f.scan(bad, Options{SkipUnreadable: true})
	require.Equal(t, []uint64{1, 2, 7, 8}, got.intact)
	require.Equal(t, []Range{{3, 6}}, got.lost)

	b, err := NewScanner(t.Context(), bad, Options{}).Scan(bucketDir)
	b.Close()
	require.ErrorIs(t, err, syscall.EIO)
}

// The unreadable end of an active segment is neither preallocated space nor a torn tail.
func TestUnreadableTailIsCorruption(t *testing.T) {
	const size = 1000
	measured := newFixture(t)
	measured.valueSize = size
	measured.active(puts(1), puts(2))
	toEndOfBlock := int(blockSize - measured.ends[1].offset - 1)

	for name, valueSize := range map[string]int{"within a frame": 3 * size, "at a frame": size + toEndOfBlock} {
		f := newFixture(t)
		f.valueSize = valueSize
		f.active(puts(1), puts(2))
		b, got := f.scan(badFS{f.disk, blockSize, math.MaxInt64}, Options{SkipUnreadable: true})
		require.Equal(t, findings{intact: []uint64{1}, lost: []Range{{2, math.MaxUint64}}, corruptions: 1}, got, name)
		if name == "at a frame" {
			require.ErrorContains(t, b.Corruptions[0].Err, fmt.Sprint(blockSize))
		}
	}
}

// A segment that compaction removes between the reads of the manifest and of the segment is not lost.
func TestScanRepeatsAfterConcurrentCompaction(t *testing.T) {
	f := newFixture(t)
	f.sealed(puts(1))
	f.sealed(frame{records: []uint64{2}, trimmed: []uint64{1}})
	f.remove(segmentPath(1))
	compacted := f.manifest
	compacted.Segments = compacted.Segments[1:]
	reads := 0
	_, got := f.scan(f.disk, Options{Progress: func(_, _ int64) {
		reads++
		if reads == 2 { // the first one was that of the manifest
			require.NoError(t, bucketdir.WriteManifest(f.disk, bucketDir, &compacted, format.Version, nil))
		}
	}})
	require.Equal(t, findings{intact: []uint64{2}}, got)
}

func TestCancelledScanStops(t *testing.T) {
	f := newFixture(t)
	f.fill()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	reads := 0
	b, err := NewScanner(ctx, f.disk, Options{Progress: func(_, _ int64) {
		reads++
		if reads == 2 {
			cancel()
		}
	}}).Scan(bucketDir)
	b.Close()
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, 2, reads)
	require.Empty(t, f.disk.Unclosed())
}

func TestOnRecordSeesEveryRecord(t *testing.T) {
	f := newFixture(t)
	f.fill()
	var seen []uint64
	f.scan(f.disk, Options{OnRecord: func(r *store.Record) { seen = append(seen, r.Revision) }})
	require.Equal(t, []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}, seen)
}

// beforeEachPass returns options that call change before each pass over the segments.
func beforeEachPass(change func()) Options {
	return Options{Absent: func([]byte) bool {
		change()
		return false
	}}
}

// A read during appends can see a later frame, but only a part of an earlier one.
func TestScanRepeatsAfterConcurrentAppends(t *testing.T) {
	f := newFixture(t)
	f.active(puts(1), puts(2))
	_, got := f.scan(f.disk, beforeEachPass(func() { f.flip(f.ends[1]) }))
	require.Equal(t, findings{intact: []uint64{1, 2}}, got)
}

func TestScanReportsCorruptionThatKeepsMoving(t *testing.T) {
	f := newFixture(t)
	f.active(puts(1), puts(2), puts(3))
	f.flip(f.ends[1])
	retries := 0
	_, got := f.scan(f.disk, beforeEachPass(func() {
		require.LessOrEqual(t, retries, bucketdir.MaxRetries)
		retries++
		f.flip(f.ends[1], f.ends[2])
	}))
	require.Equal(t, 1, got.corruptions)
}
