package cluster

import (
	"context"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/store"
)

// Once a delete marker has expired, reads hide its key and the key's history, but the stream holds
// both until they are swept (sweep.go). A plain write of that key would make the history visible
// again, because the marker would no longer be the newest revision:
//
//	3 a=1   7 delete a (expired)   9 a=2     the history of a must be only 9
//
// Sweeping the key first would cost further round trips. So the write is sent as a rollup, which
// removes 3 and 7 on the server, and in every cache when it arrives. It also gets the guard "a is
// at revision 7". Without the guard, the rollup would remove a concurrent write at revision 8 from
// the history. If the guard fails, the next plan sees revision 8, and needs no rollup.

// expiredMarker returns the newest version of a key if that is a delete marker that had expired at
// the time at, and otherwise nil.
func (b *bucket) expiredMarker(key string, at int64) *engine.Version {
	v := b.engine().HeldNewest(key)
	if v == nil || v.Op != store.Delete || v.Deadline == 0 || v.Deadline > at {
		return nil
	}
	return v
}

// addRollups gives a rollup to the first message of each key whose delete marker has expired, and
// adds the premise that the key is unchanged.
func (p *plan) addRollups(first map[string]*nats.Msg) {
	if !p.settings.keepsMarkers() || !p.settings.stream.AllowRollup {
		return
	}
	now := p.bucket.engine().Now()
	for key, m := range first {
		v := p.bucket.expiredMarker(key, now)
		if v == nil || v.Revision > p.premises.Revision {
			continue
		}
		onserver.Header(m.Header).SetRollup()
		p.requireNewest(v)
	}
}

// requireNewest adds the premise that v is still the newest version of its key, or that the key has
// no revision any more. It does nothing if the transaction has read the key, which then has a
// premise already.
func (p *plan) requireNewest(v *engine.Version) {
	if !slices.ContainsFunc(p.premises.Keys, func(k engine.KeyPremise) bool { return k.Key == v.Key }) {
		p.premises.Keys = append(p.premises.Keys, engine.KeyPremise{Key: v.Key, Revision: v.Revision, Expired: true})
	}
}

// forgetSwept changes the premises of expired keys to "no revision" if a sweep has reported that it
// has erased them. The cache can still hold such keys for a moment.
func (p *plan) forgetSwept() {
	for i := range p.premises.Keys {
		if k := &p.premises.Keys[i]; k.Expired && p.bucket.replicator.IsSwept(k.Key, k.Revision) {
			k.Revision = 0
		}
	}
}

// sweepBefore purges the written keys whose markers have expired, in the cases where a rollup in
// the commit is impossible or unsafe:
//
//   - The stream forbids rollups.
//   - The bucket has limit markers. If the server expires the delete marker, a limit marker can
//     follow, and remove the write: see markers.go.
//   - The server is about to expire a message of the key because of the bucket's TTL. The rollup
//     could then remove its own message: see rollup_race.go.
func (b *bucket) sweepBefore(ctx context.Context, p *engine.Proposal) {
	switch s := b.settings.Load(); {
	case !s.keepsMarkers():
	case !s.stream.AllowRollup || s.LimitMarkerTTL > 0:
		b.sweepKeys(ctx, p.Written())
	case s.TTL > 0:
		b.sweepKeys(ctx, b.expiringHistories(s, p.Writes))
	}
}

// expiringHistories returns the written keys with an expired marker whose messages the server is
// about to expire.
func (b *bucket) expiringHistories(s *settings, writes []engine.Write) (keys []string) {
	now := b.engine().Now()
	expiresSoon := func(v *engine.Version) bool { return s.expiryTime(v) <= after(now, dueLag) }
	for i := range writes {
		key := writes[i].Key
		if b.expiredMarker(key, now) != nil && slices.ContainsFunc(b.engine().HeldOf(key), expiresSoon) {
			keys = append(keys, key)
		}
	}
	return keys
}

// sweepPremises is called after a failed guard. It purges the keys with expired markers that the
// plan guards, and reports whether there were any. While another database is sweeping these keys,
// some are gone and some are not, so no plan could guess all their guards. Afterwards all are gone.
func (b *bucket) sweepPremises(ctx context.Context, p *plan) bool {
	var keys []string
	for _, k := range p.premises.Keys {
		if k.Expired {
			keys = append(keys, k.Key)
		}
	}
	return b.sweepKeys(ctx, keys)
}

// sweepKeys purges each of the keys whose marker has expired. It reports whether there were such
// keys, and all their purges have succeeded.
func (b *bucket) sweepKeys(ctx context.Context, keys []string) bool {
	if s := b.settings.Load(); len(keys) == 0 || !s.keepsMarkers() || s.stream.DenyPurge || b.sweeper.access.isDenied() {
		return false
	}
	batchCtx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	batch, err := b.beginSweepBatch(batchCtx, func(at int64) (markers []*engine.Version) {
		for _, key := range keys {
			if v := b.expiredMarker(key, at); v != nil && !b.replicator.IsSwept(key, v.Revision) {
				markers = append(markers, v)
			}
		}
		return markers
	})
	if err != nil || len(batch.markers) == 0 || !batch.mayPurge(batchCtx, forCaller) {
		return false
	}
	_, err = batch.purgeMarkers(ctx, batchCtx, forCaller)
	return err == nil
}
