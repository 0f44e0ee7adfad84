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
		seg := &segment{size: s[0], garbage: s[1], liveRecords: 1, locator: locator{locations: make([]location, 1)}}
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
	for name, c := range map[string]struct {
		segments [][2]int64
		want     []uint64
	}{
		"little garbage":        {[][2]int64{{1000, 200}, {1000, 0}, {1000, 0}}, nil},
		"the worst segment":     {[][2]int64{{1000, 300}, {1000, 600}, {1000, 0}}, []uint64{1}},
		"neighbors that fit":    {[][2]int64{{1000, 0}, {1000, 800}, {1000, 900}, {1000, 850}}, []uint64{1, 2, 3}},
		"too few small ones":    {small(minMerge - 1), nil},
		"small ones":            {small(minMerge), []uint64{0, 1, 2, 3, 4, 5, 6, 7}},
		"one dominates a merge": {append(small(minMerge-1), [2]int64{500, 0}), nil},
	} {
		require.Equal(t, c.want, numbersOf(plannerOf(c.segments...).chooseForGarbage()), name)
	}
}

func TestChooseForSpace(t *testing.T) {
	p := plannerOf([2]int64{1000, 900}, [2]int64{1000, 800}, [2]int64{1000, 700})
	p.sealed[0].corrupt = store.ErrCorrupt
	p.sealed[2].liveRecords = 0
	require.Equal(t, []uint64{1}, numbersOf(p.chooseForSpace(fullDiskRatio, false)))
	require.Equal(t, []uint64{2}, numbersOf(p.chooseForSpace(fullDiskRatio, true)), "a stall permits no copy")
	require.Nil(t, p.chooseForSpace(0.85, false))
}
