package compression

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

func noise(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func text(n int) (data []byte) {
	for i := 0; len(data) < n; i++ {
		data = fmt.Appendf(data, `{"item":%d,"state":"shipped"},`, i*i)
	}
	return data[:n]
}

// samples returns values whose blocks have every kind of element.
func samples() [][]byte {
	return [][]byte{
		text(100), text(3000), text(200 << 10),
		make([]byte, 200), make([]byte, 2000), make([]byte, 1<<20),
		bytes.Repeat(noise(100), 3), bytes.Repeat(noise(1000), 3),
		bytes.Join([][]byte{noise(500), make([]byte, 70_000), noise(500)}, nil),
	}
}

func TestValuesSurvive(t *testing.T) {
	for _, value := range samples() {
		block := Encode(value)
		require.NotNil(t, block)
		require.Less(t, len(block), len(value))
		require.NoError(t, Check(block))
		got, err := Decode(block)
		require.NoError(t, err)
		require.Equal(t, value, got)
	}
}

func TestValuesThatDoNotShrinkStayUncompressed(t *testing.T) {
	for _, value := range [][]byte{nil, []byte("short"), noise(MinValue), noise(100 << 10)} {
		require.Nil(t, Encode(value))
	}
}

func TestWrongLengthAllocatesLittle(t *testing.T) {
	block := Encode(text(3000))
	_, prefix := binary.Uvarint(block)
	for _, length := range []uint64{0, 2999, 3001, maxUnchecked, maxUnchecked + 1, 1 << 30, 1<<32 - 1, 1 << 60} {
		wrong := append(binary.AppendUvarint(nil, length), block[prefix:]...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Decode(wrong)
		runtime.ReadMemStats(&after)
		require.Error(t, err, length)
		require.Error(t, Check(wrong), length)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20), length)
	}
}

// requireSameVerdict requires that Check accepts a block exactly if package s2 does.
func requireSameVerdict(t *testing.T, block []byte) {
	const maxDecoded = 4 << 20
	checkErr := Check(block)
	if n, _ := Len(block); n > maxDecoded {
		return
	}
	_, err := s2.Decode(nil, block)
	require.Equal(t, err == nil, checkErr == nil, "%x", block)
}

func TestCheckAgreesWithDecoder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, value := range samples() {
		block := Encode(value)
		for range testsize.Pick(20, 200) {
			changed := bytes.Clone(block)
			changed[rng.IntN(len(block))] ^= 1 << rng.IntN(8)
			requireSameVerdict(t, changed)
			requireSameVerdict(t, block[:rng.IntN(len(block))])
		}
	}
}

func FuzzCheck(f *testing.F) {
	for _, value := range samples() {
		f.Add(Encode(value))
	}
	f.Fuzz(requireSameVerdict)
}

func TestCacheKnowsValuesUntilTheyAreRemoved(t *testing.T) {
	var c Cache
	value, incompressible := text(3000), noise(3000)
	for _, v := range [][]byte{value, incompressible} {
		c.Add(v)
		require.Equal(t, Encode(v), c.Encode(v))
		require.Zero(t, testing.AllocsPerRun(10, func() { c.Encode(v) }), "it is compressed once")
	}
	require.Equal(t, Encode(value[:2000]), c.Encode(value[:2000]))

	c.Remove(value)
	c.Remove(incompressible)
	require.Empty(t, c.blocks)
	clear(value)
	require.Equal(t, Encode(value), c.Encode(value))
}

func TestLongRunsShrinkToAFewBytes(t *testing.T) {
	require.Less(t, len(Encode(make([]byte, 128<<10))), 100)
}
