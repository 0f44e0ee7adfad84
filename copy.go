package kv

import (
	"container/heap"
	"context"
	"errors"
	"iter"
	"time"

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
	ends     ends
	seen     uint64          // the copy has everything up to this revision; 0 if it has to start over
	reverted uint64          // mvcc.Engine.Reverted when the watcher began
	watcher  *Watcher        // nil before the first update, and after an error
	unsure   map[string]bool // keys of which the watcher has said nothing yet; nil when it has caught up
	pending  *Event          // that a function did not take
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
	return &Copy{b: b, pattern: pattern, set: set, gone: gone, keys: map[string]copied{}}
}

// Resume continues a copy that has outlived the program, given the [Copy.Position] after its last update, and its keys.
// Call it before the first update.
func (c *Copy) Resume(position string, keys iter.Seq[string]) {
	for key := range keys {
		c.keys[key] = copied{}
	}
	c.seen, _ = c.b.RevisionOf(position) // or it starts over, and compares
}

// Position names the state that the copy has after an update, for [Copy.Resume]. It is empty before the first one.
func (c *Copy) Position() string { return c.b.Position(c.seen) }

// Update gives the copy everything that has changed. When it returns nil, the copy has each write that had returned
// before the call, and no key that has expired.
//
// If the bucket was deleted, the copy loses all keys, and the error matches [ErrBucketDeleted].
func (c *Copy) Update(ctx context.Context) error {
	const tries = 10 // another process may restore the bucket again and again
	for try := 1; ; try++ {
		err := c.update(ctx)
		if !errors.Is(err, ErrPositionLost) || try == tries {
			return err
		}
		c.seen = 0
		if b, err := c.b.db.Bucket(ctx, c.b.name); err == nil {
			c.b = b
		}
	}
}

// Keep updates the copy whenever something has changed, until ctx ends or an update fails. It returns that error.
func (c *Copy) Keep(ctx context.Context) error {
	for {
		if err := c.Update(ctx); err != nil {
			return err
		}
		var expiry <-chan time.Time
		if len(c.ends) > 0 {
			expiry = time.After(c.b.engine.Until(c.ends[0].at))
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
		return c.failed(err)
	}
	if n := c.b.engine.Reverted(); n != c.reverted { // a replica can get an older value back
		c.reverted, c.seen, c.pending = n, 0, nil
		if c.watcher != nil {
			c.watcher.Stop()
			c.watcher = nil
		}
	}
	if c.watcher == nil {
		if err := c.watch(); err != nil {
			return c.failed(err)
		}
	}
	const patience = 1 << 16 // events after which an update ends although writers are as fast
	target := c.b.engine.Published()
	for late := 0; late < patience; {
		if c.pending == nil {
			e, ok, err := c.watcher.Poll()
			if err != nil {
				return c.failed(err)
			}
			if !ok {
				break
			}
			c.pending = &e
		}
		if err := c.apply(c.pending); err != nil {
			return err
		}
		if c.pending.Revision > target {
			late++
		}
		c.pending = nil
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	c.seen = c.watcher.watcher.Position()
	return c.expire()
}

func (c *Copy) watch() error {
	set, err := parsePatterns("copy", []string{c.pattern}, c.b.engine.HasForeignKeys())
	if err != nil {
		return err
	}
	w, err := c.b.watch(context.Background(), "copy", mvcc.Follow{Patterns: set, Seen: c.seen, From: c.seen + 1})
	if err != nil {
		return err
	}
	c.watcher, c.unsure = w, make(map[string]bool, len(c.keys))
	for key := range c.keys {
		c.unsure[key] = true
	}
	return nil
}

// failed returns the error of the watcher. If that has ended, the next update begins another one.
func (c *Copy) failed(err error) error {
	if c.watcher != nil && c.watcher.ended() != nil {
		c.watcher = nil
	}
	if errors.Is(err, ErrBucketDeleted) {
		for key := range c.keys {
			if err := c.remove(key); err != nil {
				return err
			}
		}
	}
	return err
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

// caughtUp removes the keys of which the watcher has said nothing. If it has not started over, these are the ones that
// have expired. The others have not changed.
func (c *Copy) caughtUp() error {
	for key := range c.unsure {
		if v := c.valueOf(key); v != nil && c.seen > 0 {
			c.know(key, copied{v.Revision, v.Created, c.b.engine.Expires(v)})
		} else if err := c.remove(key); err != nil {
			return err
		}
		delete(c.unsure, key)
	}
	return nil
}

// valueOf returns the newest version of a key if that is a value.
func (c *Copy) valueOf(key string) *mvcc.Version {
	if v := c.b.engine.Newest(key); v != nil && v.Op == store.Put {
		return v
	}
	return nil
}

func (c *Copy) know(key string, k copied) {
	c.keys[key] = k
	if k.expires != 0 {
		heap.Push(&c.ends, keyEnd{k.expires, key})
	}
}

func (c *Copy) remove(key string) error {
	if _, has := c.keys[key]; !has {
		return nil
	}
	if err := c.gone(key); err != nil {
		return err
	}
	delete(c.keys, key)
	return nil
}

// expire removes keys at the time that their entries have said, unless the bucket lets them live longer by now.
func (c *Copy) expire() error {
	for c.isDue() {
		end := heap.Pop(&c.ends).(keyEnd)
		k := c.keys[end.key]
		if k.expires != end.at { // the key has another value since
			continue
		}
		if v := c.valueOf(end.key); v != nil && v.Revision == k.revision {
			c.know(end.key, copied{k.revision, k.created, c.b.engine.Expires(v)})
		} else if err := c.remove(end.key); err != nil {
			heap.Push(&c.ends, end)
			return err
		}
	}
	return nil
}

// ends are the times when keys of a copy expire, the first one in front.
type ends []keyEnd

type keyEnd struct {
	at  int64
	key string
}

func (e ends) Len() int           { return len(e) }
func (e ends) Less(i, j int) bool { return e[i].at < e[j].at }
func (e ends) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e *ends) Push(x any)        { *e = append(*e, x.(keyEnd)) }
func (e *ends) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

func (c *Copy) isDue() bool { return len(c.ends) > 0 && c.b.engine.Until(c.ends[0].at) <= 0 }
