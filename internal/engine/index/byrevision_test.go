package index

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

// The index has full blocks, blocks with holes, removed blocks, and versions that a snapshot retains.
func TestLastMissing(t *testing.T) {
	const newest = 12 * blockSize
	x, random := newIndex(1), rand.New(rand.NewPCG(1, 1))
	c := x.NewChange()
	apply := func() {
		c.Finish()
		x.Apply(&c, Hooks{})
		c.Reset()
	}
	for i := range newest {
		plan(&c, store.Put, strconv.Itoa(i))
	}
	apply()
	for revision := uint64(3*blockSize - 1); revision < 7*blockSize; revision++ {
		c.Remove(x.At(revision))
	}
	c.Remove(x.At(8 * blockSize))
	apply()
	x.Open(new(Snapshot), nil)
	c.Remove(x.At(10*blockSize + 7))
	apply()

	for range 2000 {
		last := random.Uint64N(newest + 3)
		after := random.Uint64N(last + 1)
		want := last
		for want > after && x.At(want).IsKept() {
			want--
		}
		if want == after {
			want = 0
		}
		require.Equal(t, want, x.LastMissing(after, last), "after %d up to %d", after, last)
	}
}
