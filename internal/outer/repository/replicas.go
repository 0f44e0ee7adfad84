package repository

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/revkv/kv/internal/database/catalog"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/outer/onserver"
)

// This file has what differs if the database holds replicas of the buckets of a server, which
// Options.CatchUp keeps current. Here, a replica is always such a local bucket, from which the backup
// saves its points. The number of NATS servers that store a bucket is its replication factor.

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

// A replicaEntry is the part of a catalog entry that identifies a replica. A replica that has
// downloaded its bucket again is stored under another name: see catalog.ReplacementName.
type replicaEntry struct {
	Bucket   string            `json:"bucket"`
	Metadata map[string]string `json:"metadata"`
	catalog.Meta
}

func (e replicaEntry) isInMemory() bool {
	return e.Metadata[onserver.LocalPrefix+"storage"] == "memory"
}

// isVolatile reports whether the restart of one server empties the bucket.
func (e replicaEntry) isVolatile() bool {
	var original struct {
		Replicas int `json:"num_replicas"`
	}
	_ = json.Unmarshal([]byte(e.Metadata[onserver.OriginalKey]), &original) // earlier releases record nothing
	return e.isInMemory() && original.Replicas == 1
}

// replicaOf returns the entry in a manifest, which can be nil. An unreadable one has only its name.
func replicaOf(stored string, m *format.Manifest) replicaEntry {
	var entry replicaEntry
	if m == nil || catalog.Decode(m.Config, &entry) != nil {
		return replicaEntry{Bucket: stored}
	}
	return entry
}

// savedNames maps the buckets of the previous point to their stored names.
func (a *attempt) savedNames() map[string]string {
	names := map[string]string{}
	for stored := range a.state.buckets {
		names[a.nameOf(stored)] = stored
	}
	return names
}

// nameOf returns the name that readers use for a stored bucket of the previous point.
func (a *attempt) nameOf(stored string) string {
	before := a.state.buckets[stored]
	if a.CatchUp == nil || before == nil {
		return stored
	}
	return replicaOf(stored, before.manifest).Bucket
}

// markBehind makes the buckets stale whose replicas may lack writes. The point still saves the new
// bytes of a replica that continues the previous point, because these are the last writes before an
// outage. Any other replica is treated as unreadable, so it cannot displace the last good state.
// Downloads in progress are left out.
func (a *attempt) markBehind(byName map[string]*sourceBucket, behind map[string]error) {
	if a.CatchUp == nil {
		return
	}
	for stored, b := range byName {
		entry := replicaOf(stored, b.manifest)
		continues := a.wasSaved(b) && b.newest >= a.state.buckets[stored].newest
		isSuspect := behind[entry.Bucket] != nil && (!continues || !a.SameStream(entry.Bucket))
		if entry.Importing || isSuspect {
			delete(byName, stored)
		}
	}
	saved := a.savedNames()
	for name, cause := range behind {
		stored := cmp.Or(saved[name], name)
		b := cmp.Or(byName[stored], &sourceBucket{name: stored})
		b.err = cmp.Or(b.err, errors.New(cause.Error())) // a timeout of the server must not pass for that of Save
		byName[stored] = b
	}
}

// compareServer returns the reason why the server may have lost data since the previous point, or nil.
//
// If a server restarts with an older or empty disk, the backup downloads the bucket into a new local
// replica, whose newest revision is lower than before. The same happens if the bucket was recreated
// on purpose. Only the identity of the stream tells the two apart: it stays the same after a loss.
//
// A bucket with memory storage and a replication factor of 1 is expected to be empty after a restart,
// so it counts as recreated. With a higher factor, it counts as lost: it is empty only if the cluster
// has restarted as a whole, and the earlier points are then its last copy.
func (a *attempt) compareServer(src *source) error {
	saved := a.savedNames()
	for _, b := range src.buckets {
		now := replicaOf(b.name, b.manifest)
		before := a.state.buckets[saved[now.Bucket]]
		hasShrunk := b.err == nil && before != nil && b.newest < before.newest
		if hasShrunk && !now.isVolatile() && now.sameStream(replicaOf(b.name, before.manifest)) {
			return wentBack(now.Bucket, before.newest, b.newest)
		}
	}
	if a.serverIsReplaced(src) {
		return errors.New("none of the earlier buckets is known to remain on the server")
	}
	return nil
}

func (e replicaEntry) sameStream(other replicaEntry) bool {
	if e.Source == nil || other.Source == nil {
		return false
	}
	var first, second onserver.Identity
	return json.Unmarshal(*e.Source, &first) == nil && json.Unmarshal(*other.Source, &second) == nil && first.Matches(second)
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
		entry := replicaOf(b.name, b.manifest)
		provesNothing := entry.isInMemory() && b.newest == 0 // it looks the same after the loss of all memory
		if b.err == nil && entry.Created != 0 && !provesNothing {
			created = append(created, time.Unix(0, entry.Created))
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
