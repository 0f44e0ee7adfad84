package index

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/subject"
	"github.com/revkv/kv/store"
)

// The keys of a listing are forgotten when they are gone, also without another listing.
func TestForgetSortedKeys(t *testing.T) {
	x := newIndex(1)
	write(x, store.Put, numbered(3000)...)
	list := func() {
		s := snapshotOf(x)
		s.merge(valueTree)
		x.Close(s)
		require.True(t, x.hasTree())
	}
	list()
	c := x.NewChange()
	for newest := range x.All() {
		c.Remove(newest)
	}
	apply(&c)
	require.False(t, x.hasTree())
	list()
	x.Clear()
	require.False(t, x.hasTree())
}

func TestRareSearchesBuildNoTree(t *testing.T) {
	x := newIndex(1)
	write(x, store.Put, "a.1")
	p, _ := subject.Parse("a.*")
	for range maxTableScans {
		versions, _ := x.Search(p, math.MaxUint64, false)
		require.Len(t, slices.Collect(versions), 1)
		require.False(t, x.hasTree())
	}
	versions, trees := x.Search(p, math.MaxUint64, false)
	require.Nil(t, versions)
	require.Equal(t, []string{"a.1"}, keysOf(snapshotOf(x), trees))
	require.True(t, x.hasTree())
}

// BenchmarkMerge adds new keys in random order to a tree that has ten times as many.
func BenchmarkMerge(b *testing.B) {
	const oldKeys, newKeys = 1_000_000, 100_000
	items := make([]item, oldKeys+newKeys)
	for i, n := range rand.Perm(len(items)) {
		items[i] = item{fmt.Sprintf("user.%011d", n), new(revisionLog)}
	}
	old := buildTree(inKeyOrder(items[:oldKeys]))
	for name, size := range map[string]int{"sorted": newKeys, "unsorted": quickMerge} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				t := cloneTree(old)
				for chunk := range slices.Chunk(slices.Clone(items[oldKeys:]), size) {
					applyItems(t, chunk)
				}
			}
		})
	}
}
