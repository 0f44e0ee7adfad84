package position

import "crypto/rand"

// Copies in memory of one log share a timeline, so that they accept each other's positions.

// Share makes a name the only timeline.
func (p *Tracker) Share(name string) { p.timelines.Store(&[]timeline{{name, 1}}) }

// SetFloor sets the floor of a new copy. Unlike Raise, it can lower it.
func (p *Tracker) SetFloor(floor uint64) {
	p.assumed.Store(&assumption{to: floor, doubt: NewCopy})
	p.floor.Store(floor)
}

// Reuse gives the revisions after common and up to newest a timeline of their own, because the log
// was restored, and they will stand for other writes. Later ones keep the shared timeline.
func (p *Tracker) Reuse(common, newest uint64) {
	if common >= newest {
		return
	}
	old := *p.timelines.Load()
	shared := old[len(old)-1]
	var timelines []timeline
	for _, t := range old {
		if t.From <= common {
			timelines = append(timelines, t)
		}
	}
	timelines = append(timelines,
		timeline{rand.Text()[:timelineNameLength], common + 1},
		timeline{shared.Name, max(shared.From, newest+1)})
	p.timelines.Store(&timelines)
}
