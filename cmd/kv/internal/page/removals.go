package page

import (
	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/outer/inside"
)

// The page holds some things still while the bucket changes, such as a preview. It learns here when one
// of them has a value that was removed on purpose.

// removals tells the page what a bucket has removed since its previous listing.
type removals struct {
	Newest uint64   `json:"newest"`           // the parameter "since" of the next listing
	Purged []string `json:"purged,omitempty"` // the keys with a purge marker after revision "since"
	Shreds uint32   `json:"shreds"`           // it changes with each shred, which leaves no name
}

func (r *request) removals() (found removals, _ error) {
	found = removals{Newest: r.status.Newest, Shreds: inside.KV.ShredSource(r.bucket.Bucket).Marks.Sum()}
	since, err := number(r.Values, "since")
	if err != nil || !r.Has("since") || since >= found.Newest {
		return found, err
	}
	for e, err := range r.bucket.Watch(r.Context(), backend.Watch{Pattern: ">", From: since + 1, MetaOnly: true}) {
		if err != nil {
			return found, err
		}
		if e.Operation == kv.Purge {
			found.Purged = append(found.Purged, e.Key)
		}
	}
	return found, nil
}

// isPurged reports whether a key has only a purge marker, which is not that of an expiry.
func (r *request) isPurged(key string) bool {
	if _, err := r.bucket.Get(r.Context(), key); err == nil {
		return false
	}
	oldest, isKept := inside.KV.EngineOf(r.bucket.Bucket).Engine.Oldest(key)
	return isKept && inside.KV.LocalOf(r.bucket.Bucket).IsPurge(&oldest)
}

// wasShredded reports whether the bucket has ever shredded a key.
func (r *request) wasShredded(key string) bool {
	return inside.KV.ShredSource(r.bucket.Bucket).Marks.Follow(key, 0)
}
