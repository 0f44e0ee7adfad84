package repository

import (
	"context"
	"math"
	"path/filepath"
	"slices"

	"github.com/revkv/kv/internal/database/catalog"
	"github.com/revkv/kv/internal/engine/shred"
)

// A copy of a repository can lack files of marks, as after an interrupted download. The manifests have
// the same marks, so a reader also takes those of the newest point. A database that has replaced
// another one need not have its marks, so each database from the point that is read on counts with its
// last point.

// allShreds returns the marks of the repository of a chain, and those of them that only the points of
// some lines have. A point follows its file of marks, so a running writer makes none look lost. The
// known states are not read again.
func allShreds(ctx context.Context, c chain, lines []line, known []*state, checksCopies bool) (_ *savedShreds, missing []shred.Source, _ error) {
	s, err := readShreds(ctx, c.fsys, filepath.Dir(c.dir), checksCopies)
	if err != nil {
		return nil, nil, err
	}
	for _, l := range lines {
		for _, last := range l.lastStates(ctx, known) {
			s.latest = l.latestUpTo(last.last.number)
			missing = append(missing, s.lacking(last)...)
		}
	}
	if len(missing) > 0 {
		s.sources = merged(append(s.sources, missing...))
	}
	return s, missing, ctx.Err()
}

// lastStates returns the last readable point of each database. It ignores errors, because a damaged
// chain must not keep the others from being restored.
func (l line) lastStates(ctx context.Context, known []*state) (states []*state) {
	below := uint64(math.MaxUint64)
	for _, c := range slices.Backward(l) {
		if c.number >= below || ctx.Err() != nil {
			continue
		}
		s := c.replayed
		if i := slices.IndexFunc(known, func(s *state) bool { return s.last == c.last() }); i >= 0 {
			s = known[i]
		} else if s == nil {
			s = newState(c.chain)
			if s.replay(ctx, c.points, func(*pointFile) error { return nil }) == nil {
				c.replayed = s
			}
		}
		if s.points > 0 {
			states = append(states, s)
			below = s.head.heldBelow
		}
	}
	return states
}

// latestUpTo returns the greatest time of the points up to a number.
func (l line) latestUpTo(number uint64) (nanos int64) {
	for _, c := range l {
		for _, e := range c.points {
			if e.number <= number {
				nanos = max(nanos, e.nanos)
			}
		}
	}
	return nanos
}

// lacking returns the marks of a point that s lacks.
func (s *savedShreds) lacking(point *state) (sources []shred.Source) {
	for _, b := range point.buckets {
		var entry bucketEntry
		if !mayHaveShreds(b.manifest.Config) || catalog.Decode(b.manifest.Config, &entry) != nil {
			continue
		}
		if unsaved := s.unsaved(&entry, point.last.id); len(unsaved.Marks) > 0 {
			sources = append(sources, unsaved)
		}
	}
	return sources
}

// lostShreds returns the error for marks that the files of a repository lack.
func lostShreds(c chain, missing shred.Source) error {
	return corrupt(filepath.Dir(c.dir), 0, "expected files *.shreds with all marks of bucket %s, found some missing. "+
		"The shredded keys stay hidden. Copy those files again, or restart the backup, which saves the marks of its database", missing.Bucket)
}
