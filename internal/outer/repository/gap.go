package repository

import "time"

// A Gap is a range of points that are missing between two chains.
type Gap struct {
	First, Last   uint64    // numbers
	After, Before time.Time // of the points around the gap

	dir    string // of the chain before the gap
	cutOff bool   // the points are known to be the end of that chain
	held   bool   // that chain is held, so the user may have deleted the next ones as advised
}

// gapAfter returns the points that are missing after chain i, unless pruning has removed them.
func (l line) gapAfter(i int) (gap Gap, found bool) {
	if i == len(l)-1 {
		return Gap{}, false
	}
	c, next := l[i], l[i+1]
	first := c.last().number + 1
	if first == next.number || first == next.heldBelow {
		return Gap{}, false
	}
	return Gap{
		First: first, Last: next.number - 1, After: c.last().time(), Before: next.time(),
		dir: c.dir, cutOff: next.names(c.chain), held: c.number < next.heldBelow,
	}, true
}

func (g Gap) err() error { return missingPoint(g.dir, g.First, g.After) }

func missingPoint(dir string, number uint64, after time.Time) error {
	return corrupt(dir, 0, "expected point %d, found no file; the point before it has the time %s", number, exact(after))
}

// checkNoneLost returns an error if the successor of a chosen point is missing, and may have been
// the right choice for a time.
func (p place) checkNoneLost(at time.Time) error {
	c, chosen := p.listing(), p.entry()
	if chosen.time().Equal(at) {
		return nil
	}
	if later := c.points[p.point+1:]; len(later) > 0 {
		if later[0].number > chosen.number+1 {
			return missingPoint(c.dir, chosen.number+1, chosen.time())
		}
		return nil
	}
	gap, found := p.gapUpTo(at)
	if found && (gap.cutOff || !gap.held) {
		return gap.err()
	}
	return nil
}

// gapUpTo returns the points that are missing between the end of a chain and a later time.
func (p place) gapUpTo(at time.Time) (gap Gap, found bool) {
	if p.entry() != p.listing().last() || p.entry().time().Equal(at) {
		return Gap{}, false
	}
	return p.line.gapAfter(p.chain)
}

// checkNotSuperseded returns an error if another repository has begun between a chosen point and a
// time. Its first points would have been the right choice, so they are missing.
func (p place) checkNotSuperseded(dir string, lines []line, at time.Time) error {
	for _, l := range lines {
		began := time.Unix(0, l[0].origin)
		if l[0].origin != 0 && l[0] != p.line[0] && began.After(p.entry().time()) && !began.After(at) {
			return corrupt(dir, 0, "expected the points from %s on, found no file; the point before them has the time %s",
				exact(began), exact(p.entry().time()))
		}
	}
	return nil
}
