package cluster

import (
	"slices"
	"time"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/internal/onserver"
	"github.com/revkv/kv/store"
)

// A server applies a rollup in two steps: it counts the older messages of the key, and then removes
// that many. If its timer expires one of them in between, the rollup removes its own message:
//
//	4 lock=a is due    5 lock=b is stored    1 is counted    the timer removes 4    the rollup removes 5
//
// The write is acknowledged, and each member of a cluster runs that risk by itself. So a value that
// is written while a message of its key is due has no rollup, if the older messages can stay. A
// guard ensures that there are no others. With limit markers, a server expires messages between
// its writes, and markers.go applies instead.

const (
	// A message is due from at least minDueLead before the server may remove it, to cover the time
	// until every member has stored a write, up to dueLag after it. The timer runs every 250 ms.
	minDueLead = 100 * time.Millisecond
	dueLag     = time.Second
)

// dropRacingRollups removes the rollups that could remove their own values, and adds their premises.
func (p *plan) dropRacingRollups() {
	if !p.settings.keepsMarkers() || p.settings.LimitMarkerTTL > 0 {
		return
	}
	for i := range p.writes {
		w, header := &p.writes[i], onserver.Header(p.messages[i].Header)
		if w.Op != store.Put || !header.RemovesHistory() {
			continue
		}
		held := p.bucket.engine().HeldOf(w.Key)
		if !slices.ContainsFunc(held, p.isDue) || !p.canKeep(held, w) {
			continue
		}
		if newest := held[len(held)-1]; newest.Revision <= p.premises.Revision {
			delete(header, onserver.RollupHeader)
			p.requireNewest(newest)
		}
	}
}

// isDue reports whether a server may expire a version while it stores a write that is sent now.
func (p *plan) isDue(v *mvcc.Version) bool {
	at := p.settings.removalTime(v)
	if at == never {
		return false
	}
	earliest, latest := p.bucket.replicator.ServerTime()
	lead := max(latencyFactor*p.bucket.peakLatency.Load(), int64(minDueLead))
	lead = min(lead, (at-v.Created)/lifetimeDivisor)
	return at-lead <= latest.UnixNano() && earliest.UnixNano() <= after(at, dueLag)
}

// canKeep reports whether the versions of a key can stay behind a write, because no value among
// them could return: neither at once, if the key has expired, nor when the write expires.
func (p *plan) canKeep(held []*mvcc.Version, w *mvcc.Write) bool {
	engine := p.bucket.engine()
	by := engine.Now()
	switch {
	case engine.Expired(held[len(held)-1]):
	case w.TTL > 0:
		by = after(by, w.TTL)
	default:
		by = w.Deadline
	}
	return !slices.ContainsFunc(held, func(v *mvcc.Version) bool {
		expires := engine.Expires(v)
		return v.Op == store.Put && (expires == 0 || expires > by)
	})
}
