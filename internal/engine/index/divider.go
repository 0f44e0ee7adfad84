package index

import (
	"math/bits"
	"slices"
	"strings"
)

// A divider finds the pile to which a key belongs: see piles.go. Like sort.go, it first compares
// only the eight bytes after a common prefix, as one word, and whole keys only if those are equal.
type divider struct {
	firsts []string // the least key of each pile, but "" for the first
	prefix string   // of the others
	words  []uint64 // of firsts
}

// samplesPerPile makes the sizes of piles differ by about a third.
const samplesPerPile = 8

// newDivider returns the divider for a sorted sample of the keys.
func newDivider(sample []string) *divider {
	d := &divider{firsts: []string{""}, words: []uint64{0}}
	for i := samplesPerPile; i < len(sample); i += samplesPerPile {
		d.firsts = append(d.firsts, ownKey(sample[i]))
	}
	if len(d.firsts) > 1 {
		d.prefix = commonPrefix(d.firsts[1], d.firsts[len(d.firsts)-1])
	}
	for _, key := range d.firsts[1:] {
		d.words = append(d.words, wordOf(key[len(d.prefix):]))
	}
	return d
}

// divide sets the pile of each of up to ReadAhead keys. It takes each step of the binary search for
// all of them, and without a branch, so that the processor overlaps the searches (BenchmarkFirstList).
func (d *divider) divide(keys []string, piles *[ReadAhead]int) {
	var buffer [ReadAhead]uint64
	words, firsts := buffer[:len(keys)], d.words
	for i, key := range keys {
		piles[i] = 0
		if rest, ok := strings.CutPrefix(key, d.prefix); ok { // or else the word 0 is a tie
			words[i] = wordOf(rest)
		}
	}
	for n := len(firsts); n > 1; n -= n / 2 {
		for i, word := range words {
			_, isLess := bits.Sub64(word, firsts[piles[i]+n/2], 0)
			piles[i] += n / 2 & (int(isLess) - 1)
		}
	}
	for i, word := range words {
		if word == firsts[piles[i]] {
			piles[i] = countUpTo(d.firsts, keys[i]) - 1
		}
	}
}

// countUpTo returns how many of some ascending keys are not greater than one.
func countUpTo(keys []string, last string) int {
	n, found := slices.BinarySearch(keys, last)
	if found {
		n++
	}
	return n
}
