package position

// A Doubt is the reason for rejecting a position although its follower may have missed nothing.
type Doubt uint8

const (
	NoDoubt         Doubt = iota
	UnsavedRemovals       // the floor was saved as open
	UnsavedErasures       // the floor was saved as erasing
	NewCopy               // the copy does not know why earlier revisions are missing
	SharedEvictions       // each copy learns of an eviction at another revision
)

// An assumption is the latest rise of the floor that no known removal has caused.
type assumption struct {
	from, to uint64
	doubt    Doubt
}

// assume returns the floor of a saved state, and records which part of it is assumed.
func (p *Tracker) assume(saved *savedPositions, last, newest uint64) uint64 {
	a := assumption{from: saved.Floor, to: saved.floorAt(last, newest), doubt: UnsavedRemovals}
	if saved.Erasing != nil {
		a.doubt = UnsavedErasures
	}
	if a.from < a.to {
		p.assumed.Store(&a)
	}
	return a.to
}

// DoubtAbout explains why a revision is below the floor. It can be called at any time.
func (p *Tracker) DoubtAbout(revision uint64) Doubt {
	if a := p.assumed.Load(); a != nil && a.from <= revision && revision < a.to {
		return a.doubt
	}
	return NoDoubt
}
