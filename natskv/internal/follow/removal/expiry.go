package removal

import (
	"cmp"
	"slices"
	"time"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/seam"
)

// A server counts TTLs in whole seconds, so it removes messages in another order than that of their
// exact deadlines:
//
//	written at   TTL     deadline   removed at
//	0.0 s        1.1 s   1.1 s      2.0 s
//	0.5 s        1.0 s   1.5 s      1.5 s

// removalTime returns when a punctual server removes an expiring version.
func removalTime(local seam.Engine, v *engine.Version) int64 {
	ttl := time.Duration(local.Expires(v) - v.Created)
	return v.Created + int64((ttl + time.Second - 1).Truncate(time.Second))
}

// firstToExpire returns the n versions that a server removes first.
func firstToExpire(local seam.Engine, versions []*engine.Version, n int) []*engine.Version {
	slices.SortFunc(versions, func(a, b *engine.Version) int {
		return cmp.Compare(removalTime(local, a), removalTime(local, b))
	})
	return versions[:min(max(n, 0), len(versions))]
}
