package contrast

import (
	"bytes"
	"slices"
	"unicode/utf8"
)

// This file finds the places in which two texts differ, in linear time. The result need not be the
// shortest possible, but the texts are equal between those places.

// These lengths are in bytes.
const (
	minGap     = 8   // of equal text between two runs
	maxSearch  = 128 // for the end of a run
	maxContext = 60  // on each side of a run
)

// Runs splits a difference of two texts into runs of changed bytes, each with the equal text around
// it. It returns at most limit+1 runs. Any other difference stays whole.
func (d Difference) Runs(limit int) (list []Difference) {
	a, b := d.From, d.To
	if a == nil || b == nil || bytes.Equal(a, b) || !IsText(a) || !IsText(b) {
		return []Difference{d}
	}
	d.isRun = true
	gap := equalRunes(a, b)
	for len(list) <= limit && gap < max(len(a), len(b)) {
		before := a[runeStart(a, max(gap-maxContext, 0)):gap]
		opening := ellipsisIf(len(list) > 0 || len(before) < gap)
		a, b = a[gap:], b[gap:]
		endA, endB := runEnds(a, b)
		from, to := a[:endA], b[:endB]
		a, b = a[endA:], b[endB:]
		gap = equalRunes(a, b)
		after := a[:runeStart(a, min(gap, maxContext))]
		closing := ellipsisIf(len(after) < max(len(a), len(b)))
		d.From = slices.Concat(opening, before, from, after, closing)
		d.To = slices.Concat(opening, before, to, after, closing)
		list = append(list, d)
	}
	return list
}

// equalRunes is CommonPrefix for whole characters.
func equalRunes(a, b []byte) int { return runeStart(a, CommonPrefix(a, b)) }

// runeStart returns the start of the character at an offset.
func runeStart(text []byte, at int) int {
	for 0 < at && at < len(text) && !utf8.RuneStart(text[at]) {
		at--
	}
	return at
}

// runEnds returns nearby offsets from which two texts agree again, or else their lengths. It looks
// for a sample of a in b at every few bytes, and goes back from the nearest match.
func runEnds(a, b []byte) (endA, endB int) {
	const stride = minGap / 2
	endA, endB = len(a), len(b)
	for i := 0; i < min(maxSearch, endA+endB) && i+minGap <= len(a); i += stride {
		sample := a[i : i+minGap]
		if i < len(b) && bytes.HasPrefix(b[i:], sample) { // in repetitive text, it matches elsewhere too
			endA, endB = i, i
			break
		}
		window := b[:min(len(b), min(maxSearch, endA+endB-i)+minGap-1)]
		if j := bytes.Index(window, sample); j >= 0 {
			endA, endB = i, j
		}
	}
	back := CommonSuffix(a[:endA], b[:endB])
	for endA-back < len(a) && !utf8.RuneStart(a[endA-back]) {
		back--
	}
	return endA - back, endB - back
}

func ellipsisIf(isOmitted bool) []byte {
	if isOmitted {
		return []byte(ellipsis)
	}
	return nil
}
