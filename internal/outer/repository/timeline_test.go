package repository

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/database/catalog"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func (f *fixture) samples(bucket string, indexes ...int) ([]Sample, *Timeline) {
	timeline, err := readTimeline(f.Context(), f.target, repoDir, nil)
	require.NoError(f, err)
	samples, err := timeline.Sample(f.Context(), bucket, indexes)
	require.NoError(f, err)
	return samples, timeline
}

func TestSamplesOfAQuietBucketHaveTheRevisionsOfTheirPoints(t *testing.T) {
	inProcess(t, func(f *fixture) {
		const chainLen = 2 * shortSearch
		var want []uint64 // by point
		var revision uint64
		for i := range 2 * minChains * chainLen {
			if i%200 == 150 {
				f.put("shop", "tea", "3")
				revision++
			}
			f.put("shop-busy", "hits", "1")
			f.w.intact = f.w.intact && i%chainLen > 0
			f.save()
			want = append(want, revision)
		}
		for _, last := range []int{len(want) - 1, 3 * chainLen} {
			var indexes []int
			for i := 5; i < last; i += 100 {
				indexes = append(indexes, i)
			}
			indexes = append(indexes, last)
			samples, _ := f.samples("shop", indexes...)
			var sampled []int
			for i, s := range samples {
				require.Equal(f, want[s.Index], s.Revision, s.Index)
				require.LessOrEqual(f, s.Index, indexes[i])
				sampled = append(sampled, s.Index)
			}
			require.IsNonDecreasing(f, sampled)
			require.Equal(f, last, sampled[len(sampled)-1])
			require.Equal(f, last == 3*chainLen, slices.Equal(indexes, sampled), "only a range of many chains moves its samples")
		}
	})
}

func TestSamplesShowADeletedBucketAndACorruptPoint(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1", "2")
		require.NoError(f, f.db.DeleteBucket(f.Context(), "shop"))
		f.save()
		f.put("shop", "tea", "3")
		f.save()
		samples, timeline := f.samples("shop", 0, 1, 2, 3)
		require.Equal(f, []Sample{{0, 1}, {1, 2}, {2, 0}, {3, 1}}, samples)
		require.NoError(f, timeline.Damage)

		edit(f, f.target, filesOf(f.target, timeline.points[1].fileName())[0], func(data []byte) { data[len(data)-1]++ })
		samples, timeline = f.samples("shop", 0, 1, 2, 3)
		require.Equal(f, []Sample{{0, 1}, {0, 1}, {2, 0}, {3, 1}}, samples)
		require.ErrorIs(f, timeline.Damage, store.ErrCorrupt)
	})
}

func TestNoSampleIsOfAPointAtWhichItsBucketIsStale(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		for _, behind := range [][]string{nil, {"a"}, {"a"}, nil, {"a"}} {
			f.put("a", "k", "next")
			f.put("b", "k", "next")
			f.saveBehind(behind...)
		}
		samples, _ := f.samples("a", 0, 1, 2, 3, 4, 5)
		require.Equal(f, []Sample{{0, 1}, {1, 2}, {1, 2}, {1, 2}, {4, 5}, {4, 5}}, samples)
		samples, _ = f.samples("a", 3, 5)
		require.Equal(f, []Sample{{1, 2}, {4, 5}}, samples)
		samples, _ = f.samples("b", 3, 5)
		require.Equal(f, []Sample{{3, 4}, {5, 6}}, samples)
	})
}

func TestRecreationIsFoundAtItsPoint(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		const recreated, nextChain = 3, 6
		for i := 1; i <= nextChain+1; i++ {
			if i == recreated {
				f.recreate("a")
			}
			f.put("a", "k", "next")
			f.w.intact = f.w.intact && i != nextChain
			f.save()
		}
		for _, indexes := range [][]int{{recreated - 1, recreated}, {1, nextChain + 1}, {1, recreated + 1, nextChain + 1}} {
			for bucket, want := range map[string][]int{"a": {recreated}, "b": nil} {
				samples, timeline := f.samples(bucket, indexes...)
				found, err := timeline.Recreations(f.Context(), bucket, samples)
				require.NoError(f, err)
				require.Equal(f, want, found, indexes)
			}
		}
	})
}

func (s *repoSketch) timeline() *Timeline {
	timeline, err := readTimeline(s.Context(), s.disk, repoDir, nil)
	require.NoError(s, err)
	return timeline
}

// sample samples the bucket shop, and counts the trailers that this reads.
func (s *repoSketch) sample(indexes ...int) (samples []Sample, reads int) {
	timeline := s.timeline()
	reads = s.count(crashfs.Open, func() {
		var err error
		samples, err = timeline.Sample(s.Context(), "shop", indexes)
		require.NoError(s, err)
	})
	return samples, reads
}

func TestOnlyAnInnerSampleOfAWideRangeMovesToAFullCopy(t *testing.T) {
	const (
		n    = shortSearch + 5 // the points of a chain
		wide = minChains * n
	)
	s := newSketch(t)
	for i := range int64(wide + n + 1) {
		if i%n == 0 {
			s.full(i+1, withShop(putOf(uint64(i/n+1), "tea")))
		} else {
			s.next(i + 1)
		}
	}
	for name, c := range map[string]struct {
		indexes   []int
		wantInner int
		reads     int
	}{
		"a wide range":                 {[]int{n - 1, 2*n - 1, n - 1 + wide}, n, n + (shortSearch + 1) + n},
		"a distant previous sample":    {[]int{0, 2*n - 1, wide}, n, 1 + (shortSearch + 1) + 1},
		"a narrower range":             {[]int{1, 2*n - 1, wide}, 2*n - 1, 2 + n + 1},
		"a recent change":              {[]int{0, n + shortSearch - 1, wide}, n + shortSearch - 1, 1 + shortSearch + 1},
		"a full copy that was sampled": {[]int{n, 2*n - 1, n + wide}, n, 1 + shortSearch + 1},
		"a close previous sample":      {[]int{0, 3, wide}, 3, 1 + 3 + 1},
	} {
		var want []Sample
		for _, index := range []int{c.indexes[0], c.wantInner, c.indexes[2]} {
			want = append(want, Sample{index, uint64(index/n + 1)})
		}
		samples, reads := s.sample(c.indexes...)
		require.Equal(t, want, samples, name)
		require.Equal(t, c.reads, reads, name)
	}
}

func TestASampleHasTheLastChangeOfItsBucket(t *testing.T) {
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "tea")))
	s.next(2, withWrites("shop", putOf(2, "tea")), withStale(Stale{Bucket: "shop"}))
	s.next(3)
	s.next(4, withDeleted("shop"))
	s.next(5, withBucket(replacementOfShop, shopEntry, putOf(7, "tea")))
	s.next(5, withWrites(replacementOfShop, putOf(8, "tea"))) // the last point of a time counts
	for index, want := range []Sample{{0, 1}, {0, 1}, {2, 2}, {3, 0}, {4, 8}} {
		samples, _ := s.sample(0, index)
		require.Equal(t, []Sample{{0, 1}, want}, samples)
	}
}

func TestAReplacedReplicaWithALongNameIsSampled(t *testing.T) {
	name := strings.Repeat("Long", 60)
	s := newSketch(t)
	s.full(1, withBucket(catalog.ReplacementName(name), bucketEntry{Bucket: name}, putOf(7, "tea")))
	samples, err := s.timeline().Sample(t.Context(), name, []int{0})
	require.NoError(t, err)
	require.Equal(t, []Sample{{0, 7}}, samples)
}

func TestRecreationsAreSearchedOnlyBetweenDifferentBuckets(t *testing.T) {
	replica := func(created int64, streamCreated string) content {
		source := []byte(`{"created":"` + streamCreated + `T00:00:00Z"}`)
		return withBucket("shop", bucketEntry{Bucket: "shop", Created: created, Source: &source})
	}
	s := newSketch(t)
	s.full(1, replica(1, "2000-01-01"))
	s.next(2)
	require.NoError(t, s.disk.WriteFile(s.paths[1], []byte("corrupt")))
	s.next(3, replica(2, "2001-01-01"))
	s.next(4, replica(2, "2001-01-01"))
	s.full(5, replica(2, "2001-01-01"))
	s.next(6)
	s.next(7, replica(3, "2001-01-01"))
	timeline := s.timeline()
	for name, c := range map[string]struct {
		from, to int
		want     []int
		reads    int
	}{
		"between two chains":           {0, 4, []int{2}, 4},
		"within a chain":               {2, 3, []int{2}, 5},
		"a stream is downloaded again": {4, 6, nil, 2},
		"a sample is missing":          {-1, 4, nil, 1},
	} {
		reads := s.count(crashfs.Open, func() {
			found, err := timeline.Recreations(t.Context(), "shop", []Sample{{Index: c.from}, {Index: c.to}})
			require.NoError(t, err, name)
			require.Equal(t, c.want, found, name)
		})
		require.Equal(t, c.reads, reads, name)
	}
}

func TestABucketThatIsNamedLikeAReplacementIsNotSampled(t *testing.T) {
	const other = "shop-TRANSACTIONS"
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "tea")))
	s.next(2, withBucket(other, bucketEntry{Bucket: other, Created: 2}, putOf(5, "order")))
	s.next(3, withWrites(other, putOf(6, "order")))
	s.next(4, withStale(Stale{Bucket: other}))
	s.next(5, withDeleted(other))
	for index := range s.paths {
		samples, reads := s.sample(index)
		require.Equal(t, []Sample{{index, 1}}, samples)
		require.LessOrEqual(t, reads, index+1+2, "the manifest is searched once")
		recreations, err := s.timeline().Recreations(t.Context(), "shop", samples)
		require.NoError(t, err)
		require.Empty(t, recreations)
	}
}

func TestAReplacementWhoseManifestIsLostIsSampled(t *testing.T) {
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "tea")))
	s.next(2, withDeleted("shop"), withBucket(replacementOfShop, shopEntry, putOf(7, "tea")))
	s.next(3, withWrites(replacementOfShop, putOf(8, "tea")))
	require.NoError(t, s.disk.WriteFile(s.paths[1], []byte("corrupt")))
	samples, _ := s.sample(2)
	require.Equal(t, []Sample{{2, 8}}, samples)
}

func TestAStaleReplacementIsSampledAtItsLastState(t *testing.T) {
	s := newSketch(t)
	s.full(1, withBucket(replacementOfShop, shopEntry, putOf(7, "tea")))
	s.next(2, withStale(Stale{Bucket: replacementOfShop, Time: unix(1)}))
	samples, _ := s.sample(1)
	require.Equal(t, []Sample{{0, 7}}, samples)
}
