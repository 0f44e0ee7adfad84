package salvage

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/bucketdir"
)

func (found findings) isLost(revision uint64) bool {
	return slices.ContainsFunc(found.lost, func(r Range) bool { return r.First <= revision && revision <= r.Last })
}

// The test corrupts every combination of the parts of a segment.
func TestEachRevisionIsSalvagedOrReportedLost(t *testing.T) {
	for _, kind := range []string{"sealed", "active"} {
		t.Run(kind, func(t *testing.T) {
			f := newFixture(t)
			f.sealed(puts(1))
			var parts []position
			if kind == "sealed" {
				f.sealed(puts(2, 3), puts(4))
				f.sealed(puts(5))
				parts = append(parts, f.index(2))
			} else {
				f.active(puts(2, 3), puts(4), puts(5)) // the last frame rules out a torn tail
			}
			parts = append(parts, position{2, 0}, f.heads[2], f.ends[2], f.ends[3], f.heads[4], f.ends[4])

			for combination := range 1 << len(parts) {
				var corrupt []position
				for i, part := range parts {
					if combination&(1<<i) != 0 {
						corrupt = append(corrupt, part)
					}
				}
				f.flip(corrupt...)
				_, got := f.scan(f.disk, Options{})
				f.flip(corrupt...)

				isIndexed := kind == "sealed" && !slices.Contains(corrupt, f.index(2))
				for revision, end := range f.ends {
					isSalvaged := slices.Contains(got.intact, revision)
					assert.NotEqual(t, isSalvaged, got.isLost(revision), "revision %d, corruption at %v", revision, corrupt)
					if isIndexed && !slices.Contains(corrupt, end) {
						assert.True(t, isSalvaged, "revision %d, corruption at %v", revision, corrupt)
					}
				}
			}
		})
	}
}

// The first block holds the header and the head of the first frame, which can be the only frame.
func TestUnreadableFirstBlockLosesOnlyItsRecords(t *testing.T) {
	f := newFixture(t)
	f.valueSize = 1500
	f.sealed(puts(1, 2, 3, 4, 5, 6))
	_, got := f.scan(badFS{f.disk, 0, blockSize}, Options{SkipUnreadable: true})
	assert.Equal(t, []uint64{4, 5, 6}, got.intact)
	assert.Equal(t, []Range{{1, 3}}, got.lost)
}

// The checksum at the start of a head can be zero. The kind that follows it never is.
func TestZerosBeforeAnUnreadableBlockCanBeginAFrame(t *testing.T) {
	const checksumLen, size = 4, 1000
	measured := newFixture(t)
	measured.valueSize = size
	measured.active(puts(1))
	toEndOfBlock := int(blockSize - measured.ends[1].offset - 1)

	for zeros := range checksumLen + 2 {
		f := newFixture(t)
		f.valueSize = size + toEndOfBlock - zeros
		f.active(puts(1))
		f.appendZeros(1, blockSize)
		_, got := f.scan(badFS{f.disk, blockSize, 2 * blockSize}, Options{SkipUnreadable: true})
		assert.Equal(t, []uint64{1}, got.intact)
		assert.Equal(t, zeros <= checksumLen, got.isLost(2), "%d readable zeros", zeros)
	}
}

func TestReportsAreExact(t *testing.T) {
	for name, test := range map[string]struct {
		write func(f *fixture)
		want  findings
	}{
		"an intact record between corrupt ones": {
			func(f *fixture) {
				f.sealed(puts(1, 2, 3))
				f.flip(f.ends[1], f.ends[3])
			},
			findings{intact: []uint64{2}, lost: []Range{{1, 1}, {3, 3}}, corruptions: 1},
		},
		"a corrupt header before compacted revisions": {
			func(f *fixture) {
				f.sealed(puts(5), puts(9))
				f.flip(position{1, 0})
			},
			findings{intact: []uint64{5, 9}, corruptions: 1},
		},
		"a corrupt head between compacted revisions": {
			func(f *fixture) {
				f.sealed(puts(5), puts(9))
				f.flip(f.heads[5])
			},
			findings{intact: []uint64{5, 9}, corruptions: 1},
		},
		"a corrupt header of the active segment": {
			func(f *fixture) {
				f.active(puts(1))
				f.flip(position{1, 0})
			},
			findings{intact: []uint64{1}, corruptions: 1},
		},
		"an incomplete last frame without a manifest": {
			func(f *fixture) {
				f.sealed(puts(1), puts(2))
				f.cut(f.ends[2])
				f.remove(bucketdir.ManifestPath(bucketDir))
			},
			findings{intact: []uint64{1}, lost: []Range{{2, math.MaxUint64}}, corruptions: 2},
		},
		"an empty file as the active segment": {
			func(f *fixture) {
				f.active(puts(1))
				f.cut(position{1, 0})
			},
			findings{lost: []Range{{1, math.MaxUint64}}, corruptions: 1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.write(f)
			_, got := f.scan(f.disk, Options{})
			require.Equal(t, test.want, got)
		})
	}
}

func TestIndexThatRepeatsARevisionIsCorrupt(t *testing.T) {
	f := newFixture(t)
	f.sealed(puts(1, 2))
	f.sealed(puts(2), puts(3))
	b, got := f.scan(f.disk, Options{})
	require.Equal(t, findings{intact: []uint64{1, 2, 3}, corruptions: 2}, got, "the index and the frame")
	require.ErrorContains(t, b.Corruptions[0].Err, "expected a revision above 2, found 2")
}

func TestCorruptHeaderIsReportedWithoutAManifest(t *testing.T) {
	f := newFixture(t)
	f.fill()
	f.remove(bucketdir.ManifestPath(bucketDir))
	f.flip(position{2, 0})
	b, _ := f.scan(f.disk, Options{})
	require.Len(t, b.Corruptions, 2)
	require.ErrorContains(t, b.Corruptions[1].Err, segmentPath(2))
}

func TestZerosAreATornTailOnlyInAnArchive(t *testing.T) {
	f := newFixture(t)
	f.active(puts(1))
	b, _ := f.scan(f.disk, Options{InArchive: true})
	require.Empty(t, b.TornTails)

	f.appendZeros(1, 100)
	b, _ = f.scan(f.disk, Options{})
	require.Empty(t, b.TornTails)
	b, _ = f.scan(f.disk, Options{InArchive: true})
	require.Equal(t, []TornTail{{Bucket: "b", File: segmentPath(1), Offset: f.ends[1].offset + 1, Bytes: 100}}, b.TornTails)
}

func TestTornTailAfterAnUnreadableBlockIsNoLoss(t *testing.T) {
	f := newFixture(t)
	f.valueSize = 3000
	f.active(puts(1), puts(2), puts(3), puts(4), puts(5))
	f.cut(f.ends[5])
	_, got := f.scan(badFS{f.disk, blockSize, 2 * blockSize}, Options{SkipUnreadable: true})
	require.Equal(t, findings{intact: []uint64{1, 4}, lost: []Range{{2, 3}}, corruptions: 1, tornTails: 1}, got)
}
