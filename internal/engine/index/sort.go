package index

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"slices"
	"strings"
)

// Comparing two of many keys costs two cache misses. So the sort abbreviates each key to a word of
// eight bytes, and reads keys again only where words are equal (BenchmarkSort, BenchmarkFirstList).
// The last bytes of a word are the position of its key, so the sort moves nothing else.

const (
	// sortedChunk is how many items inKeyOrder yields at a time. Their keys fit in the CPU cache.
	sortedChunk = 4096
	// wordPasses is how often a key is abbreviated before ties are settled by comparing whole keys.
	wordPasses = 4
	// fewKeys are compared directly.
	fewKeys = 8
	// minRadixSort is the number of words from which a radix sort is faster than comparing them.
	minRadixSort = 128
	wordSize     = 8
)

// inKeyOrder yields items sorted by key, in chunks whose keys it has prefetched. A chunk is valid
// until the next one.
func inKeyOrder(items []item) iter.Seq[[]item] {
	return func(yield func([]item) bool) {
		chunk := make([]item, 0, min(len(items), sortedChunk))
		for positions := range slices.Chunk(new(sorter).order(items), sortedChunk) {
			chunk = chunk[:0]
			for _, position := range positions {
				chunk = append(chunk, items[position])
			}
			prefetchKeys(chunk)
			if !yield(chunk) {
				return
			}
		}
	}
}

// A sorter sorts items by key. It can be used again, and then reuses its memory.
type sorter struct {
	items        []item
	positionBits int // whole bytes
	words, spare []uint64
}

// order returns the positions of items in the order of their keys. They are valid until the next call.
func (s *sorter) order(items []item) []uint64 {
	s.items = items
	s.positionBits = (bits.Len(uint(len(items))) + 7) &^ 7
	s.words = slices.Grow(s.words[:0], len(items))
	for i := range items {
		s.words = append(s.words, uint64(i))
	}
	s.sort(s.words, wordPasses)
	return s.words
}

func (s *sorter) compare(a, b uint64) int { return strings.Compare(s.items[a].key, s.items[b].key) }

// sort sorts positions by the word after the common prefix of their keys, and then each group of equal
// words.
func (s *sorter) sort(positions []uint64, passes int) {
	if passes == 0 || len(positions) <= fewKeys {
		slices.SortFunc(positions, s.compare)
		return
	}
	if slices.IsSortedFunc(positions, s.compare) {
		return
	}
	words := s.abbreviate(positions)
	s.sortWords(words)
	mask := uint64(1)<<s.positionBits - 1
	for len(words) > 0 {
		n := 0
		for first := words[0]; n < len(words) && words[n]^first <= mask; n++ {
			words[n] &= mask
		}
		if n > 1 {
			s.sort(words[:n], passes-1)
		}
		words = words[n:]
	}
}

// abbreviate turns positions into words, in place.
func (s *sorter) abbreviate(positions []uint64) (words []uint64) {
	prefix := s.items[positions[0]].key
	for _, position := range positions {
		if key := s.items[position].key; !strings.HasPrefix(key, prefix) {
			prefix = commonPrefix(prefix, key)
		}
	}
	for i, position := range positions {
		positions[i] |= wordOf(s.items[position].key[len(prefix):]) >> s.positionBits << s.positionBits
	}
	return positions
}

// sortWords is a radix sort that begins with the last byte before the position.
func (s *sorter) sortWords(words []uint64) {
	if len(words) < minRadixSort {
		slices.Sort(words)
		return
	}
	var differing uint64
	for _, word := range words {
		differing |= word ^ words[0]
	}
	s.spare = slices.Grow(s.spare[:0], len(words))
	from, to := words, s.spare[:len(words)]
	for shift := uint(s.positionBits); shift < 64; shift += 8 {
		if uint8(differing>>shift) == 0 {
			continue
		}
		var next [256]int // for each byte, where its next word goes
		for _, word := range from {
			next[uint8(word>>shift)]++
		}
		start := 0
		for b, count := range next {
			next[b] = start
			start += count
		}
		for _, word := range from {
			at := &next[uint8(word>>shift)]
			to[*at] = word
			*at++
		}
		from, to = to, from
	}
	copy(words, from)
}

func commonPrefix(a, b string) string {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return a[:n]
}

// wordOf returns the first bytes of a string, padded with zeros.
func wordOf(s string) uint64 {
	if len(s) >= wordSize {
		return binary.BigEndian.Uint64([]byte(s[:wordSize]))
	}
	var word [wordSize]byte
	copy(word[:], s)
	return binary.BigEndian.Uint64(word[:])
}
