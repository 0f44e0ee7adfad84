package bench

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// A dataset has the keys and values of a benchmark, the same for each engine. Keys have 27 bytes, values have 128.
// Values are random, so compression gains nothing, and each has any number of versions, so that answers can be
// checked.
type dataset struct {
	keys   []string // in random order
	copies [2][]string
	pool   []byte // values are slices of it
}

const (
	valueSize   = 128
	prefixCount = 1000
	poolSize    = 1 << 20 // a power of two, larger than the window of compressors
)

// newDataset returns n keys below a thousand prefixes.
func newDataset(n int) *dataset {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("%sorder.%010d", prefixOf(i), i)
	}
	rand.New(rand.NewPCG(1, 2)).Shuffle(n, func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return datasetOf(keys)
}

// prefixOf returns the prefix of the i-th key before shuffling.
func prefixOf(i int) string { return fmt.Sprintf("tenant.%03d.", i%prefixCount) }

func datasetOf(keys []string) *dataset {
	d := &dataset{keys: keys, pool: make([]byte, poolSize+valueSize)}
	for i := range d.copies {
		for _, key := range d.keys {
			d.copies[i] = append(d.copies[i], strings.Clone(key))
		}
	}
	_, _ = rand.NewChaCha8([32]byte{1}).Read(d.pool) // never fails
	return d
}

// key returns the i-th key for the write of a version, or for reads with version 0. It is another string than the
// engine stored with the previous version, as if it came from outside: a Go map compares equal pointers faster.
func (d *dataset) key(i int, version uint32) string { return d.copies[version%2][i] }

// value returns a version of the value of the i-th key.
func (d *dataset) value(i int, version uint32) []byte {
	mixed := (uint64(i)<<32 | uint64(version)) * 0x9e3779b97f4a7c15
	at := int(mixed>>32) & (poolSize - 1)
	return d.pool[at : at+valueSize : at+valueSize]
}

// bytes returns the size of all keys with one value each.
func (d *dataset) bytes() int { return len(d.keys) * (len(d.keys[0]) + valueSize) }
