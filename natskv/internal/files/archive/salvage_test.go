package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store/filestore"
)

func salvageDir(t testing.TB, dir string) (reading, []filestore.Damage) {
	r, err := openDir(t, dir, Options{Salvage: true})
	got := readAll(r, err)
	require.NoError(t, got.err)
	return got, r.Damage()
}

// A wrong length turns each of these keys into another one.
func TestSalvageLosesOnlyTheRecordWithAFlippedBit(t *testing.T) {
	records := []record{put(1, "k"), put(2, "k1"), put(3, "k10"), put(4, "h", "Color: red"), put(5, "k100")}
	s := sample{config: streamConfig{Depth: 1}, blocks: [][]record{records}, live: []uint64{1, 2, 3, 4, 5}}
	var owners []uint64 // of each byte
	for _, r := range records {
		owners = append(owners, slices.Repeat([]uint64{r.Sequence}, len(encodeBlock(1, r)))...)
	}
	dir := s.stopped().dir(t)
	eachFlip(t, dir+"/"+blockName(1), func(at int) {
		lost := owners[at]
		got, damage := salvageDir(t, dir)
		others := slices.DeleteFunc(slices.Clone(s.live), func(sequence uint64) bool { return sequence == lost })
		want, caveat := filestore.Revisions{First: lost, Last: lost}, ""
		if hasLostEnd := lost == 5 && damage[0].Offset > 0; hasLostEnd { // the index could be stale
			want.Last = math.MaxUint64
			caveat = noCleanStop
		}
		got.require(t, s.messages(others...), 5, caveat)
		var reported []filestore.Revisions
		for _, d := range damage {
			reported = append(reported, d.Lost...)
		}
		require.Equal(t, []filestore.Revisions{want}, reported, "byte %d", at)
	})
}

func TestCorruptLengthBeforeATornWriteIsNotTorn(t *testing.T) {
	s := sample{blocks: [][]record{{put(1, "a"), put(2, "b"), put(3, "c")}}}
	files := s.files()
	content := files[blockName(1)]
	content[2] ^= 1
	files[blockName(1)] = content[:len(content)-1]
	files.readAsDir(t, Options{}).requireCorrupt(t, blockName(1))
	got, damage := salvageDir(t, files.dir(t))
	got.require(t, s.messages(2), 2, noCleanStop)
	require.Equal(t, []filestore.Revisions{{First: 3, Last: math.MaxUint64}}, damage[1].Lost)
}

func TestSalvageKeepsTheRestOfACompressedBlock(t *testing.T) {
	const total, perChunk = 250, 100
	random := rand.NewChaCha8([32]byte{})
	var records []record
	for i := range uint64(total) {
		r := put(i+1, fmt.Sprint("k", i))
		r.Data = make([]byte, fullChunk/perChunk)
		_, _ = random.Read(r.Data[:100])
		records = append(records, r)
	}
	files := sample{blocks: [][]record{records}}.files()
	intact := compressBlock(files[blockName(1)])
	zeroed := func(at, n int) []byte { return slices.Concat(intact[:at], make([]byte, n), intact[at+n:]) }
	for name, c := range map[string]struct {
		content []byte
		atLeast int
	}{
		"prefix":     {zeroed(0, 1), total},
		"first page": {zeroed(0, 4096), total - perChunk - 1},
		"inner page": {zeroed(len(intact)/2, 4096), total - perChunk},
		"cut":        {intact[:len(intact)/4], total / 5},
		"stale tail": {slices.Concat(intact, []byte("bytes of another file")), total},
	} {
		t.Run(name, func(t *testing.T) {
			files[blockName(1)] = c.content
			got, damage := salvageDir(t, files.dir(t))
			require.NotEmpty(t, damage)
			require.GreaterOrEqual(t, len(got.messages), c.atLeast)
			for _, m := range got.messages {
				require.Equal(t, records[m.Sequence-1].Message, m)
			}
		})
	}
}

type countingHash struct {
	hash.Hash64
	bytes int
}

func (c *countingHash) Write(p []byte) (int, error) {
	c.bytes += len(p)
	return c.Hash64.Write(p)
}

func TestImitatedRecordsCostLinearWork(t *testing.T) {
	const size = 1 << 20
	imitation := encodeBlock(2, put(1, "a"))
	binary.LittleEndian.PutUint32(imitation, size/2)
	intact := encodeBlock(1, put(2, "b"))
	content := append(bytes.Repeat(imitation, size/len(imitation)), intact...)
	b := blockOf("", testStream, 1, nil)
	hashed := &countingHash{Hash64: b.hash}
	b.hash = hashed
	require.Equal(t, len(intact), b.intactBytes(content))
	require.Less(t, hashed.bytes, 20*size)
}
