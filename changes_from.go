package kv

import (
	"context"
	"encoding/json"
	"iter"
	"slices"

	"github.com/revkv/kv/internal/database"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/internal/subject"
	"github.com/revkv/kv/store"
)

// ChangesFrom is [Bucket.ChangesSince] with the earlier state taken from another bucket, usually
// that of a backup which [Restore] has unpacked and [OpenReadOnly] has opened. It needs no history,
// and the buckets can be in different places. It compares values, headers and deadlines, but never
// revisions. The Before of each change is an entry of old.
//
// ChangesFrom reads a snapshot of each bucket, and keeps only the changed values in memory. The
// options are those of [Bucket.Entries], except MetaOnly.
//
// A key whose value in old has expired is never a change, even if it has a value now: reverting it
// would delete a lease that was renewed. Only a bucket of OpenReadOnly without [Live] knows which
// of its keys have expired. If values expire in any other old bucket, ChangesFrom omits the keys
// that old lacks and whose present values expire. If old is a partial replica, it omits the keys
// that the replica does not follow.
func (b *Bucket) ChangesFrom(ctx context.Context, pattern string, old *Bucket, opts ...ListOption) ([]Change, error) {
	const op = "list changes"
	if old == nil {
		return nil, &OptionError{Op: op, Option: "old", Reason: "is nil"}
	}
	now, err := b.list(ctx, op, pattern, opts, present)
	if err != nil {
		return nil, err
	}
	defer now.view.Close()
	if now.metaOnly {
		return nil, &OptionError{Op: op, Option: "MetaOnly", Reason: "omits the values that a change needs"}
	}
	before, err := old.list(ctx, op, pattern, opts, present)
	if err != nil {
		return nil, err
	}
	defer before.view.Close()
	followed, err := old.followedKeys(op)
	if err != nil {
		return nil, err
	}
	c := comparison{before: before, now: now, followed: followed}
	return c.changes(ctx)
}

// A comparison merges the listings of two buckets.
type comparison struct {
	before, now *listing
	followed    []subject.Pattern // see Bucket.followedKeys
	expiring    map[string]bool   // see Bucket.expiringKeys; nil until it is needed
}

func (c *comparison) changes(ctx context.Context) ([]Change, error) {
	var changes []Change
	for before, now := range c.pairs() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		change, changed, err := c.compare(ctx, before, now)
		if err != nil {
			return nil, err
		}
		if !changed {
			continue
		}
		changes = append(changes, change)
		if len(changes) == c.now.limit {
			break
		}
	}
	for _, l := range []*listing{c.now, c.before} { // one that was cut short looks like missing keys
		if err := l.end(ctx); err != nil {
			return nil, err
		}
	}
	return changes, nil
}

// pairs yields the versions of each key that has a value in either listing. The other one is nil.
func (c *comparison) pairs() iter.Seq2[*engine.Version, *engine.Version] {
	return func(yield func(before, now *engine.Version) bool) {
		nextBefore, stopBefore := iter.Pull(c.before.view.List(&c.before.keys, true))
		defer stopBefore()
		nextNow, stopNow := iter.Pull(c.now.view.List(&c.now.keys, true))
		defer stopNow()
		before, _ := nextBefore()
		now, _ := nextNow()
		for more := true; more && (before != nil || now != nil); {
			switch {
			case before != nil && now != nil && before.Key == now.Key:
				more = yield(before, now)
				before, _ = nextBefore()
				now, _ = nextNow()
			case now == nil || before != nil && (before.Key < now.Key) != c.now.reverse:
				more = yield(before, nil)
				before, _ = nextBefore()
			default:
				more = yield(nil, now)
				now, _ = nextNow()
			}
		}
	}
}

// compare returns the change between a pair of versions.
func (c *comparison) compare(ctx context.Context, before, now *engine.Version) (change Change, changed bool, err error) {
	key := keyOfEither(before, now)
	if !slices.ContainsFunc(c.followed, func(p subject.Pattern) bool { return p.Match(key) }) {
		return Change{}, false, nil
	}
	change.Before, change.deadline, err = c.before.state(key, before)
	if err != nil {
		return Change{}, false, err
	}
	var deadline int64
	change.Now, deadline, err = c.now.state(key, now)
	if err != nil || change.isSame(deadline) {
		return Change{}, false, err
	}
	if change.Before.Revision != 0 {
		return change, true, nil
	}
	expired, err := c.mayHaveExpired(ctx, change.Now)
	if err != nil {
		return Change{}, false, err
	}
	if expired {
		seam.NoteRenewed(ctx, key)
	}
	return change, !expired, nil
}

func keyOfEither(a, b *engine.Version) string {
	if a != nil {
		return a.Key
	}
	return b.Key
}

// state returns the entry of a key and its own deadline, given its listed value or nil.
func (l *listing) state(key string, v *engine.Version) (e Entry, deadline int64, err error) {
	if v == nil {
		v = l.view.Newest(key) // a marker
	}
	if v == nil {
		return l.b.absent(key), 0, nil
	}
	_, err = l.b.read(&e, v, false)
	return e, l.b.engine.Deadline(v), err
}

// mayHaveExpired reports whether expiry may be why the old bucket lacks the key of a present entry.
func (c *comparison) mayHaveExpired(ctx context.Context, now Entry) (expired bool, err error) {
	old := c.before.b
	if !c.before.view.MayExpire() && old.engine.Counters().Expired.Load() == 0 {
		return false, nil
	}
	if !old.db.local.IsSnapshot() { // its expired values leave no trace
		return !now.Expires.IsZero(), nil
	}
	if c.expiring == nil {
		c.expiring, err = old.expiringKeys(ctx, &c.before.keys)
	}
	return c.expiring[now.Key], err
}

// followedKeys returns the patterns of the keys whose state a bucket knows: all, unless natskv has
// recorded in the source of a replica that it is partial.
func (b *Bucket) followedKeys(op string) ([]subject.Pattern, error) {
	var source struct {
		Only []string `json:"only"`
	}
	if data := b.local.Source(); data != nil {
		_ = json.Unmarshal(*data, &source) // other adapters can have other formats
	}
	if len(source.Only) == 0 {
		return []subject.Pattern{subject.All}, nil
	}
	patterns := make([]subject.Pattern, len(source.Only))
	for i, text := range source.Only {
		p, err := parsePattern(op, text, true)
		if err != nil {
			return nil, err
		}
		patterns[i] = p
	}
	return patterns, nil
}

// expiringKeys returns the keys in a range whose newest revision in the files of a snapshot is a
// value that expires, or has expired. The engine has dropped the latter, so it reads the log again.
func (b *Bucket) expiringKeys(ctx context.Context, keys *engine.Range) (map[string]bool, error) {
	hasTTL := b.config().TTL > 0
	expiring := map[string]bool{}
	err := b.local.Replay(ctx, func(r store.Replayed) {
		if r.Operation.Kind() == store.Put && (hasTTL || r.Deadline != 0) && keys.Contains(r.Key) {
			expiring[r.Key] = true
		} else {
			delete(expiring, r.Key)
		}
	})
	return expiring, database.StoreError("list changes", err)
}
