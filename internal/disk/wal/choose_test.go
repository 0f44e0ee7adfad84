package wal

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

const testSegmentSize = 1000

// plannerOf returns a planner for segments that are given by size and garbage, and numbered from 0.
func plannerOf(sizes ...[2]int64) *planner {
	p := &planner{segmentSize: testSegmentSize, garbageRatio: 0.25}
	for i, s := range sizes {
		seg := &segment{size: s[0], garbage: s[1], liveRecords: 1, locations: make([]location, 1)}
		seg.Number = uint64(i)
		p.sealed = append(p.sealed, seg)
	}
	return p
}

func numbersOf(segments []*segment) (numbers []uint64) {
	for _, seg := range segments {
		numbers = append(numbers, seg.Number)
	}
	return numbers
}

func TestChooseForGarbage(t *testing.T) {
	small := func(n int) [][2]int64 { return slices.Repeat([][2]int64{{10, 0}}, n) }
	large := slices.Repeat([][2]int64{{5000, 4000}}, maxUnmerged)
	sparse := [2]int64{1000, 750}
	first := func(n int) []uint64 { return numbersOf(plannerOf(small(n)...).sealed) }
	for name, c := range map[string]struct {
		segments [][2]int64
		want     []uint64
	}{
		"little garbage":          {[][2]int64{{1000, 200}, {1000, 0}, {1000, 0}}, nil},
		"the worst segment":       {[][2]int64{{1000, 300}, {1000, 600}, {1000, 0}}, []uint64{1}},
		"neighbors that fit":      {[][2]int64{{1000, 0}, {1000, 800}, {1000, 900}, {1000, 850}}, []uint64{1, 2, 3}},
		"too few small ones":      {small(minMerge - 1), nil},
		"small ones":              {small(minMerge), first(minMerge)},
		"one dominates a merge":   {append(small(minMerge-1), [2]int64{500, 0}), nil},
		"one is half of a merge":  {append(small(minMerge-1), [2]int64{70, 0}), first(minMerge)},
		"a merge fills a segment": {slices.Repeat([][2]int64{{125, 0}}, 9), first(minMerge)},
		"later neighbors":         {[][2]int64{{1000, 900}, sparse, sparse}, []uint64{0, 1}},
		"earlier neighbors":       {[][2]int64{sparse, sparse, {1000, 900}}, []uint64{1, 2}},
		"a clean neighbor":        {[][2]int64{{1000, 900}, {100, 10}}, []uint64{0}},
		"garbage before a merge":  {append(small(maxUnmerged-1), large...), []uint64{maxUnmerged - 1}},
		"an overdue merge":        {append(small(maxUnmerged-1), [2]int64{1000, 990}), first(maxUnmerged)},
	} {
		require.Equal(t, c.want, numbersOf(plannerOf(c.segments...).chooseForGarbage()), name)
	}
}

func TestMergeOmitsACorruptSegment(t *testing.T) {
	p := plannerOf(slices.Repeat([][2]int64{{10, 0}}, 1+minMerge)...)
	p.sealed[0].corrupt = store.ErrCorrupt
	require.Equal(t, numbersOf(p.sealed[1:]), numbersOf(p.chooseForGarbage()))
}

func TestGarbageOfTheActiveSegmentCounts(t *testing.T) {
	p := plannerOf([2]int64{1000, 200}, [2]int64{1000, 0})
	p.active = &segment{end: 1000}
	require.Equal(t, []uint64{0}, numbersOf(p.chooseForGarbage()))
}

// Otherwise compaction would rewrite the segment for ever.
func TestGarbageThatARewriteHasKeptIsNotChosen(t *testing.T) {
	p := plannerOf([2]int64{1000, 600})
	p.sealed[0].keptGarbage = 600
	require.Nil(t, p.chooseForGarbage())
}

// Segments 0 and 1 consist of tombstones, and segment 2 of records.
func TestChooseForTombstones(t *testing.T) {
	for name, c := range map[string]struct {
		change func(sealed []*segment)
		want   []uint64
	}{
		"the oldest file":           {func([]*segment) {}, []uint64{0}},
		"a file that was rewritten": {func(s []*segment) { s[0].Number = 3 }, []uint64{1}},
		"few in the file":           {func(s []*segment) { s[0].tombstoneBytes = 10 }, []uint64{1}},
		"all are needed":            {func(s []*segment) { s[0].tombstonesNeeded = true }, []uint64{1}},
		"a corrupt file":            {func(s []*segment) { s[0].corrupt = store.ErrCorrupt }, []uint64{1}},
		"few in the log":            {func(s []*segment) { s[2].size = 100_000 }, nil},
		"as many dead records":      {func(s []*segment) { s[2].locations = make([]location, 100) }, nil},
	} {
		p := plannerOf([2]int64{1000, 0}, [2]int64{1000, 0}, [2]int64{1000, 0})
		p.sealed[0].tombstoneBytes = 500
		p.sealed[1].tombstoneBytes = 500
		c.change(p.sealed)
		require.Equal(t, c.want, numbersOf(p.chooseForGarbage()), name)
	}
}

// A pass wants segment 0, and the others have more garbage. A full disk has space for the copy of
// only one segment.
func TestChooseSegments(t *testing.T) {
	for name, c := range map[string]struct {
		steps       int
		depleted    bool
		urgentRatio float64
		want        []uint64
	}{
		"the pass":                  {want: []uint64{0, 1, 2}},
		"garbage after the pass":    {steps: 1, want: []uint64{1, 2}},
		"the pass on a full disk":   {depleted: true, want: []uint64{0}},
		"garbage on a full disk":    {depleted: true, steps: 1, want: []uint64{2}},
		"an append waits for space": {urgentRatio: fullDiskRatio, want: []uint64{2}},
	} {
		set := newTestSet(t)
		set.sealed = plannerOf([2]int64{100, 10}, [2]int64{5000, 4800}, [2]int64{5000, 4900}).sealed
		if c.depleted {
			depleteReserve(t, set.env, newTestDisk(t))
		}
		compaction := newCompaction(set, nil)
		compaction.steps = c.steps
		compaction.urgentRatio = c.urgentRatio
		compaction.passes = []*compactionPass{{segments: set.sealed[:1]}}
		require.Equal(t, c.want, numbersOf(compaction.chooseSegments()), name)
	}
}

func TestChooseForSpace(t *testing.T) {
	p := plannerOf([2]int64{10000, 9000}, [2]int64{10000, 8000}, [2]int64{10000, 7000})
	p.sealed[0].corrupt = store.ErrCorrupt
	p.sealed[2].liveRecords = 0
	require.Equal(t, []uint64{1}, numbersOf(p.chooseForSpace(fullDiskRatio, false)))
	require.Equal(t, []uint64{2}, numbersOf(p.chooseForSpace(fullDiskRatio, true)), "a stall permits no copy")
	require.Nil(t, p.chooseForSpace(0.85, false))
}

func TestFullDiskMergesSegmentsWithinOneBlock(t *testing.T) {
	p := plannerOf([2]int64{4000, 0}, [2]int64{300, 200}, [2]int64{100, 0}, [2]int64{100, 0}, [2]int64{9000, 0})
	require.Equal(t, []uint64{1, 2, 3}, numbersOf(p.chooseForSpace(fullDiskRatio, false)))
	require.Nil(t, p.chooseForSpace(fullDiskRatio, true), "a stall permits no copy")
	p.sealed[4].garbage = 2000
	require.Equal(t, []uint64{4}, numbersOf(p.chooseForSpace(fullDiskRatio, false)), "garbage that frees blocks goes first")
}
