package removal

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/revkv/kv/internal/engine"
)

// A write to a full history cannot wait for the proof that an expired revision is gone, so a
// [Trimmer] presumes it. A late server still holds the revision, and trims the oldest one instead:
//
//	before   1 2 3 4        2 and 3 have expired
//	stream     2 3 4 5
//	local    1     4 5      one less, which would offset a purge of another key
//
// So a presumed revision counts as held until a listing proves that it is gone. A count can then
// only overstate the surplus.

// Presumed holds the expired revisions that the local bucket has dropped without a proof. It is
// safe for concurrent use.
type Presumed struct {
	mu       sync.Mutex
	versions map[uint64]*engine.Version
}

func (p *Presumed) add(versions []*engine.Version) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.versions == nil {
		p.versions = map[uint64]*engine.Version{}
	}
	for _, v := range versions {
		p.versions[v.Revision] = v
	}
}

func (p *Presumed) all() []*engine.Version {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.versions))
}

func (p *Presumed) forget(revisions []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, revision := range revisions {
		delete(p.versions, revision)
	}
}

// Reset forgets all revisions, because another local bucket takes over.
func (p *Presumed) Reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.versions = nil
}

// verifyPresumed forgets the presumed revisions that are gone. It leaves a hint for the older
// revisions of their keys, which the server may have trimmed in their place.
func (f *Finder) verifyPresumed(ctx context.Context) error {
	presumed := f.presumed.all()
	if len(presumed) == 0 {
		return nil
	}
	last := map[string]uint64{}
	for _, v := range presumed {
		last[v.Key] = max(last[v.Key], v.Revision)
	}
	f.hints.Add(last)
	gone, err := f.stream.FindGone(ctx, presumed, true)
	if err != nil {
		return err
	}
	f.presumed.forget(gone)
	return nil
}
