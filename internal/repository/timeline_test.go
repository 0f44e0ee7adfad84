package repository

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

func (f *fixture) samples(bucket string, indexes ...int) ([]Sample, *Timeline) {
	timeline, err := readTimeline(f.Context(), f.target, repoDir)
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
