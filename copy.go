package kv

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"runtime"
	"time"

	"github.com/google/btree"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/store"
)

// A Copy keeps the keys of a bucket current somewhere else: in a map, an index or another database. [Bucket.Copy]
// returns one. Package typed has a map with Go values that stands on it.
//
// The copy gets each change once. After an interruption, or when the bucket was restored, it gets what is different. After
// each update it has a state that the bucket had.
//
// A Copy is for one goroutine at a time. It does nothing between updates, and needs no Close.
type Copy struct {
	b       *Bucket
	pattern string
	set     func(Entry) error
	gone    func(key string) error

	keys     map[string]copied
	ends     *btree.BTreeG[keyEnd] // of the keys that expire
	seen     uint64                // the copy has everything up to this revision; 0 if it has to start over
	reverted uint64                // mvcc.Engine.Reverted when the watcher began
	watcher  *Watcher              // nil before the first update, and after an error
	cleanup  runtime.Cleanup       // ends the watcher when the copy is unreachable
	unsure   map[string]copied     // keys of which the watcher has said nothing before it has caught up
	pending  *Event                // that a function did not take
}

// A keyEnd is when a key of a Copy expires.
type keyEnd struct {
	at  int64
	key string
}

// copied says which value of a key a Copy has. It is zero if the copy is older than the program.
type copied struct {
	revision         uint64
	created, expires int64
}

// Copy returns a copy of the keys that match a pattern. It calls set for a key that has a new value, and gone for one
// that has none any more. If one of them returns an error, [Copy.Update] returns that, and the next update repeats the call.
//
//	colors := map[string]string{}
//	c := b.Copy("color.*",
//		func(e kv.Entry) error { colors[e.Key] = string(e.Value); return nil },
//		func(key string) error { delete(colors, key); return nil },
//	)
//	err := c.Update(ctx) // now colors has what the bucket has
func (b *Bucket) Copy(pattern string, set func(Entry) error, gone func(key string) error) *Copy {
	ends := btree.NewG(16, func(a, b keyEnd) bool { return a.at < b.at || a.at == b.at && a.key < b.key })
	return &Copy{b: b, pattern: pattern, set: set, gone: gone, keys: map[string]copied{}, ends: ends}
}

// Resume continues a copy that has outlived the program, given the [Copy.Position] after its last update, and its keys.
// Call it before the first update.
func (c *Copy) Resume(position string, keys iter.Seq[string]) {
	for key := range keys {
		c.keys[key] = copied{}
	}
	c.unsure = maps.Clone(c.keys)
	c.seen, _ = c.b.RevisionOf(position) // or it starts over, and compares
}

// Position names the state that the copy has after an update, for [Copy.Resume]. It is empty before the first one.
func (c *Copy) Position() string { return c.b.Position(c.seen) }

// Update gives the copy everything that has changed. When it returns nil, the copy has each write that had returned
// before the call, and no key that has expired.
//
// If another bucket has taken the place of the first one, such as a new copy of a replica, the copy continues with that.
// While the database has no bucket of the name, the copy has no keys, and the error matches [ErrBucketDeleted].
func (c *Copy) Update(ctx context.Context) error {
	const tries = 10 // another process may restore the bucket again and again
	for try := 1; ; try++ {
		err := c.update(ctx)
		if !errors.Is(err, ErrPositionLost) && !errors.Is(err, ErrBucketDeleted) || try == tries {
			return err
		}
		c.startOver()
		b, err := c.b.db.Bucket(ctx, c.b.name)
		if errors.Is(err, ErrBucketNotFound) {
			return cmp.Or(c.caughtUp(), c.b.deleted()) // with nothing
		}
		if err != nil {
			return err
		}
		c.b = b
	}
}

// Keep updates the copy whenever something has changed, until ctx ends or an update fails. It returns that error.
func (c *Copy) Keep(ctx context.Context) error {
	for {
		if err := c.Update(ctx); err != nil {
			return err
		}
		if !c.watcher.watcher.IsIdle() {
			continue
		}
		var expiry <-chan time.Time
		if end, ok := c.ends.Min(); ok {
			expiry = time.After(c.b.engine.Until(end.at))
		}
		select {
		case <-c.watcher.Ready():
		case <-c.watcher.Done():
		case <-expiry:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// IsCurrent reports whether an update would change nothing. It takes some nanoseconds. Calls can be concurrent with each
// other, but not with an update.
func (c *Copy) IsCurrent() bool {
	return c.watcher != nil && c.b.tail == nil && c.pending == nil && c.watcher.watcher.IsIdle() && !c.isDue() &&
		c.b.engine.Reverted() == c.reverted
}

func (c *Copy) update(ctx context.Context) error {
	if err := c.b.ready(ctx); err != nil {
		return err
	}
	if n := c.b.engine.Reverted(); n != c.reverted { // a replica can get an older value back
		c.reverted = n
		c.startOver()
	}
	// Writers may be as fast as the copy. Then it ends with a snapshot, which costs about as much as it has done by then.
	target, patience := c.b.engine.Published(), max(1<<16, len(c.keys))
	for snapshot := false; ; {
		e, err := c.next()
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if e == nil || e.CaughtUp && snapshot {
			c.seen = c.watcher.watcher.Position()
			return c.expire()
		}
		if e.Revision > target {
			patience--
		}
		if patience < 0 && !snapshot {
			snapshot = true
			c.startOver()
		}
	}
}

// next applies the next event and returns it, or nil if there is none.
func (c *Copy) next() (*Event, error) {
	if c.watcher == nil {
		if err := c.watch(); err != nil {
			return nil, err
		}
	}
	if c.pending == nil {
		e, ok, err := c.watcher.Poll()
		if !ok {
			return nil, err
		}
		c.pending = &e
	}
	e := c.pending
	if err := c.apply(e); err != nil {
		return nil, err
	}
	c.pending = nil
	return e, nil
}

func (c *Copy) watch() error {
	set, err := parsePatterns("copy", []string{c.pattern}, c.b.engine.HasForeignKeys())
	if err != nil {
		return err
	}
	w, err := c.b.watch(context.Background(), "copy", mvcc.WatchOptions{Patterns: set, Seen: c.seen, From: c.seen + 1, Fresh: c.seen == 0})
	if err != nil {
		return err
	}
	c.cleanup = runtime.AddCleanup(c, (*mvcc.Watcher).Abandon, w.watcher)
	c.watcher = w
	return nil
}

// startOver has the next update compare all keys.
func (c *Copy) startOver() {
	if c.watcher != nil {
		c.watcher.Stop()
		c.cleanup.Stop()
	}
	c.watcher, c.pending, c.seen, c.unsure = nil, nil, 0, maps.Clone(c.keys)
}

func (c *Copy) apply(e *Event) error {
	if e.CaughtUp {
		return c.caughtUp()
	}
	delete(c.unsure, e.Key)
	if e.Operation != Put {
		return c.remove(e.Key)
	}
	old, created := c.keys[e.Key], e.Created.UnixNano()
	if old.revision != e.Revision || old.created != created {
		if err := c.set(e.Entry); err != nil {
			return err
		}
	}
	expires := int64(0)
	if !e.Expires.IsZero() {
		expires = e.Expires.UnixNano()
	}
	c.know(e.Key, copied{e.Revision, created, expires})
	return nil
}

// caughtUp removes the keys of which the watcher has said nothing. If it has not started over, these are only the ones that
// have expired. The others have not changed.
func (c *Copy) caughtUp() error {
	settle := c.review
	if c.seen == 0 {
		settle = c.remove
	}
	for key := range c.unsure {
		if err := settle(key); err != nil {
			return err
		}
		delete(c.unsure, key)
	}
	return nil
}

// expire reviews keys at the time that their entries have said. The bucket may let them live longer by now.
func (c *Copy) expire() error {
	for c.isDue() {
		end, _ := c.ends.Min()
		if err := c.review(end.key); err != nil {
			return err
		}
	}
	return nil
}

func (c *Copy) isDue() bool {
	end, ok := c.ends.Min()
	return ok && c.b.engine.Until(end.at) <= 0
}

// review removes a key that has no value, or else notes when it expires.
func (c *Copy) review(key string) error {
	v := c.b.engine.Newest(key)
	if err := c.b.engine.Err(); err != nil { // a closed bucket finds no key
		return err
	}
	if v == nil || v.Op != store.Put {
		return c.remove(key)
	}
	k := c.keys[key]
	if k.expires = c.b.engine.Expires(v); v.Revision <= c.seen { // a newer value is yet to be delivered
		k.revision, k.created = v.Revision, c.b.engine.Created(v)
	}
	c.know(key, k)
	return nil
}

func (c *Copy) know(key string, k copied) {
	c.ends.Delete(keyEnd{c.keys[key].expires, key})
	if c.keys[key] = k; k.expires != 0 {
		c.ends.ReplaceOrInsert(keyEnd{k.expires, key})
	}
}

func (c *Copy) remove(key string) error {
	k, has := c.keys[key]
	if !has {
		return nil
	}
	if err := c.gone(key); err != nil {
		return err
	}
	c.ends.Delete(keyEnd{k.expires, key})
	delete(c.keys, key)
	return nil
}
