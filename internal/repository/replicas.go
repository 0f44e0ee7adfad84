package repository

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/revkv/kv/internal/catalog"
)

// This file has what differs if the database holds replicas of the buckets of a server, which
// Options.CatchUp keeps current.

// catchUp calls Options.CatchUp, if it is set. The time of that call does not count as a stall,
// because it waits for a server with its own timeouts, and not for a disk.
func (a *attempt) catchUp() (behind map[string]error, err error) {
	if a.CatchUp == nil {
		return nil, nil
	}
	returned := make(chan struct{})
	defer close(returned)
	go func() {
		for {
			select {
			case <-returned:
				return
			case <-time.After(stallLimit / 2):
				a.step()
			}
		}
	}()
	return a.CatchUp(a.ctx)
}

// markBehind makes the buckets stale whose replicas may lack writes. The point still saves the new
// bytes of a replica that continues the previous point, because these are the last writes before an
// outage. Any other replica is treated as unreadable, so it cannot displace the last good state.
func (a *attempt) markBehind(byName map[string]*sourceBucket, behind map[string]error) {
	for name, cause := range behind {
		reason := errors.New(cause.Error()) // a timeout of the server must not pass for that of Save
		b := byName[name]
		if b != nil && a.wasSaved(b) && b.newest >= a.state.buckets[name].newest {
			b.err = cmp.Or(b.err, reason)
			continue
		}
		byName[name] = &sourceBucket{name: name, err: reason}
	}
}

// serverIsReplaced reports whether a bucket of the previous point is gone or recreated, and no other
// bucket proves that the server still has its data.
//
// Comparing with the previous point alone would miss a cluster that comes back empty, because the
// replicas learn of that one by one. For example, the service recreates bucket A, while bucket B
// is still behind. In the next point B is gone, and A continues. Each point shares a bucket with its
// predecessor, and yet all data is lost. So the proof must be a current bucket that already existed
// when the lost one was last current.
func (a *attempt) serverIsReplaced(src *source) bool {
	remaining := map[string]bool{}
	var created []time.Time // of the remaining replicas that are current
	for _, b := range src.buckets {
		if !a.wasSaved(b) {
			continue
		}
		remaining[b.name] = true
		var meta struct{ catalog.Meta }
		if b.err == nil && catalog.Decode(b.manifest.Config, &meta) == nil {
			created = append(created, time.Unix(0, meta.Created))
		}
	}
	for name := range a.state.buckets {
		if !remaining[name] && !slices.ContainsFunc(created, a.lastCurrent(name).After) {
			return true
		}
	}
	return false
}

// omitStale leaves the stale buckets out of the first point of a replaced server. The held chains
// have their last state. If the new chain took it over, it would mix the data of two servers, and
// the later loss of each of these buckets would count as another replacement.
func (src *source) omitStale() {
	for _, b := range src.buckets {
		if b.err != nil {
			b.change = nil
			b.parts = nil
		}
	}
}
