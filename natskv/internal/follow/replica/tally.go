package replica

import (
	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/natskv/internal/follow/removal"
	"github.com/revkv/kv/store"
)

// A tally lists the growth of the local bucket after a revision. It tells the size of the local
// bucket at an earlier point without pausing the feed.
type tally struct {
	after   uint64
	records []removal.Growth
}

// startTally begins to record the growth by each record after a revision.
func (a *applier) startTally(after uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tally = &tally{after: after}
}

func (a *applier) stopTally() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tally = nil
}

// sizeBefore returns how many revisions after one the local bucket held before the records for
// which isLater is true.
func (a *applier) sizeBefore(isLater func(removal.Growth) bool, after uint64) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	engine := inside.KV.EngineOf(a.local.Bucket())
	held := engine.CountHeld(after, engine.Published())
	for _, g := range a.tally.records {
		if isLater(g) {
			held -= g.After(after)
		}
	}
	return held
}

// account works out which records of a part trim the history of their key. The tally needs that,
// and so do streams that can remove a revision from the middle of a history: the server then has
// room for a write, while the local bucket would trim a revision that the server retains.
func (a *applier) account(part *kv.ReplicaPart, verified uint64) {
	depth := int(a.stream.MaxMsgsPerSubject)
	expiresInside := rule.KeepsHistory(depth) && a.stream.AllowMsgTTL
	if a.tally == nil && !expiresInside && !deletesInside(&a.stream) {
		return
	}
	trimmer := removal.Trimmer{Engine: inside.KV.EngineOf(a.local.Bucket()), Depth: depth}
	if expiresInside {
		trimmer.Presumed = &a.replicator.presumed
	}
	for i := range part.Records {
		r := &part.Records[i]
		op := r.Operation.Kind()
		if a.rollups[r.Revision] {
			op = store.Purge // it trims like one
		}
		growth, wasFull := trimmer.Add(&r.Record, op)
		if wasFull && r.Revision > verified && deletesInside(&a.stream) {
			a.suspect = true
		}
		if a.tally != nil && r.Revision > a.tally.after {
			a.tally.records = append(a.tally.records, growth)
		}
	}
	part.Lost = append(part.Lost, trimmer.Lost...)
}
