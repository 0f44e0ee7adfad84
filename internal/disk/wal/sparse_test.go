package wal

import (
	"math/rand/v2"
	"testing"
)

// Readers find exactly the shared revisions, while the segment grows and after it is sealed.
func TestLookUp(t *testing.T) {
	for _, maxStep := range []uint64{1, 2, 100} {
		rng := rand.New(rand.NewPCG(1, maxStep))
		seg := new(segment)
		offsets := map[uint64]uint32{}
		check := func() {
			for revision := range seg.newest + 2 {
				loc, found := seg.lookUp(revision)
				if offset, want := offsets[revision]; found != want || loc.offset != offset {
					t.Fatalf("revision %d: found %v at %d, steps of up to %d", revision, found, loc.offset, maxStep)
				}
			}
		}
		for offset := range uint32(70) {
			loc := location{revision: seg.newest + 1 + rng.Uint64N(maxStep), offset: offset, size: 1}
			seg.add(loc)
			check()
			seg.share()
			offsets[loc.revision] = offset
			check()
		}
		seg.markSealed(0, 0)
		check()
	}
}
