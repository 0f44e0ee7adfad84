package wal

import "sync/atomic"

// A Cut gives the logs of a database snapshots of one moment, without stopping their writers. The
// moment is that of [Env.BeginCut]. From then on, the first append to a log takes the snapshot of
// that log before it can be published, and [Cut.Take] takes the others.
//
// So an append that began after the moment is in no snapshot, and an append that was published
// before it is in its snapshot. An append that depends on another one is never there without it.
type Cut struct {
	env       *Env
	snapshots map[*Log]*atomic.Pointer[Snapshot] // the map never changes
}

// handedOver marks a log whose snapshot has been passed on or released.
var handedOver = new(Snapshot)

// BeginCut fixes the moment for logs. Until the caller calls End, it begins no other cut, and
// creates, reopens, configures and deletes no log.
func (e *Env) BeginCut(logs []*Log) *Cut {
	c := &Cut{env: e, snapshots: make(map[*Log]*atomic.Pointer[Snapshot], len(logs))}
	for _, l := range logs {
		c.snapshots[l] = new(atomic.Pointer[Snapshot])
	}
	e.cut.Store(c)
	return c
}

// capture takes the snapshot of a log, unless it has one or is closed.
func (c *Cut) capture(l *Log) {
	slot := c.snapshots[l]
	if slot == nil || slot.Load() != nil {
		return
	}
	s := l.Snapshot()
	if s == nil {
		return
	}
	// The writer publishes only when the slot is filled, so the first snapshot is early enough.
	if first := slot.CompareAndSwap(nil, s); !first {
		s.Release()
	}
}

// Take returns the snapshot of a log, or nil if the log is closed. It is called once for each log,
// and the caller releases the snapshot.
func (c *Cut) Take(l *Log) *Snapshot {
	c.capture(l)
	return c.snapshots[l].Swap(handedOver)
}

// End releases the snapshots that Take has not returned.
func (c *Cut) End() {
	c.env.cut.Store(nil)
	for _, slot := range c.snapshots {
		if s := slot.Swap(handedOver); s != nil && s != handedOver {
			s.Release()
		}
	}
}
