package index

import (
	"encoding/binary"
	"iter"
	"slices"
	"sort"
	"strings"
)

// Comparing two of many keys costs two cache misses. So the sort abbreviates each key to a word of
// eight bytes, and reads keys again only where words are equal (BenchmarkSort, BenchmarkFirstList).

const (
	// sortedChunk is how many items inKeyOrder yields at a time. Their keys fit in the CPU cache.
	sortedChunk = 4096
	// wordPasses is how often a key is abbreviated before ties are settled by comparing whole keys.
	wordPasses = 2
	// fewKeys are compared directly.
	fewKeys  = 16
	wordSize = 8
)

// inKeyOrder sorts items by key, and yields them in chunks whose keys it has prefetched.
func inKeyOrder(items []item) iter.Seq[[]item] {
	return func(yield func([]item) bool) {
		sortByWords(items, make([]uint64, len(items)), wordPasses)
		for chunk := range slices.Chunk(items, sortedChunk) {
			prefetchKeys(chunk)
			if !yield(chunk) {
				return
			}
		}
	}
}

func compareKeys(a, b item) int     { return strings.Compare(a.key, b.key) }
func compareReversed(a, b item) int { return compareKeys(b, a) }

// sortByWords sorts items by the word after the common prefix of their keys, and then each run of
// equal words. It overwrites words, which is as long as items.
func sortByWords(items []item, words []uint64, passes int) {
	if slices.IsSortedFunc(items, compareKeys) {
		return
	}
	if passes == 0 || len(items) <= fewKeys || slices.IsSortedFunc(items, compareReversed) {
		slices.SortFunc(items, compareKeys) // linear for reversed keys
		return
	}
	abbreviate(items, words)
	sort.Sort(&byWord{items, words})
	for len(items) > 0 {
		run := 1
		for run < len(items) && words[run] == words[0] {
			run++
		}
		if run > 1 {
			sortByWords(items[:run], words[:run], passes-1)
		}
		items, words = items[run:], words[run:]
	}
}

// abbreviate sets each word to the bytes after the common prefix of the keys, padded with zeros.
func abbreviate(items []item, words []uint64) {
	prefix := items[0].key
	for _, it := range items {
		for !strings.HasPrefix(it.key, prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	for i, it := range items {
		var word [wordSize]byte
		copy(word[:], it.key[len(prefix):])
		words[i] = binary.BigEndian.Uint64(word[:])
	}
}

// byWord sorts items in place, together with their words.
type byWord struct {
	items []item
	words []uint64
}

func (s *byWord) Len() int           { return len(s.words) }
func (s *byWord) Less(i, j int) bool { return s.words[i] < s.words[j] }

func (s *byWord) Swap(i, j int) {
	s.items[i], s.items[j] = s.items[j], s.items[i]
	s.words[i], s.words[j] = s.words[j], s.words[i]
}
