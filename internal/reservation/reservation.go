// Package reservation protects the read set of a transaction from concurrent writes, so that a
// transaction that keeps conflicting can commit.
//
// A [Claim] names keys that its owner reads and keys that it writes. Two claims conflict if one
// writes what the other reads. Claims wait in a queue, and each is granted as a whole when no
// conflicting claim is ahead of it. An owner never waits for a second claim, so claims cannot
// deadlock.
//
//	granted   1: reads job.>, writes sum
//	waiting   2: reads sum, writes sum       after 1
//	granted   3: reads ann, writes bob       conflicts with neither
//
// An ordinary write needs no claim unless a granted one reads its key. Then it joins the front of
// the queue, so that it waits for running transactions only.
//
// Reservations only ensure progress. Serializability comes from validation at the commit.
package reservation

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/revkv/kv/internal/subject"
)

// A Table holds the claims of one bucket. The zero Table is empty.
type Table struct {
	active atomic.Bool // readers is not empty

	mu      sync.Mutex // guards what follows, and the fields of claims
	queue   list.List  // of *Claim, waiting and granted
	readers []*Claim   // the granted claims that have a read set
}

// A Claim is a place in the queue of a table.
type Claim struct {
	table    *Table
	reads    *Set // nil for an ordinary write
	writes   []string
	position *list.Element // nil after Release
	released chan struct{}

	lastRemoved uint64 // see NoteRemoval
}

// IsActive reports whether any key is reserved. It takes no lock.
func (t *Table) IsActive() bool { return t.active.Load() }

// Reserve waits until a claim is granted, or until ctx is done. Until the claim is released, the
// read set belongs to it.
func (t *Table) Reserve(ctx context.Context, reads *Set, writes []string) (*Claim, error) {
	c := &Claim{table: t, reads: reads, writes: writes, released: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	c.position = t.queue.PushBack(c)
	if err := c.await(ctx, func() *Claim { return c.conflictFrom(c.position.Prev()) }); err != nil {
		return nil, err
	}
	t.readers = append(t.readers, c)
	t.active.Store(true)
	return c, nil
}

// Admit waits until no granted claim reads one of the keys, or until ctx is done. None is granted
// before the caller releases the result.
func (t *Table) Admit(ctx context.Context, keys []string) (*Claim, error) {
	c := &Claim{table: t, writes: keys, released: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	c.position = t.queue.PushFront(c)
	blocker := func() *Claim {
		reader, _ := t.readerOf(keys, nil)
		return reader
	}
	if err := c.await(ctx, blocker); err != nil {
		return nil, err
	}
	return c, nil
}

// Yield waits for the last claim in the queue that conflicts with a read set and a write set, or
// until ctx is done. It claims nothing.
func (t *Table) Yield(ctx context.Context, reads *Set, writes []string) error {
	probe := Claim{reads: reads, writes: writes}
	t.mu.Lock()
	defer t.mu.Unlock()
	if other := probe.conflictFrom(t.queue.Back()); other != nil {
		return t.awaitRelease(ctx, other)
	}
	return nil
}

// Reserved returns one of the keys that a granted claim reads. It ignores the caller's own claim,
// which can be nil.
func (t *Table) Reserved(keys []string, own *Claim) (key string, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	reader, key := t.readerOf(keys, own)
	return key, reader != nil
}

// NoteRemoval tells the granted claims that read a key that it has lost data without a write.
// Snapshots before the given revision are out of date for them.
func (t *Table) NoteRemoval(key string, revision uint64) {
	if !t.IsActive() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.readers {
		if c.reads.Contains(key) {
			c.lastRemoved = max(c.lastRemoved, revision)
		}
	}
}

func (t *Table) readerOf(keys []string, except *Claim) (reader *Claim, key string) {
	for _, c := range t.readers {
		if c == except {
			continue
		}
		if i := slices.IndexFunc(keys, c.reads.Contains); i >= 0 {
			return c, keys[i]
		}
	}
	return nil, ""
}

// awaitRelease waits for the release of a claim. Table.mu is held, but not while it waits.
func (t *Table) awaitRelease(ctx context.Context, c *Claim) error {
	t.mu.Unlock()
	defer t.mu.Lock()
	select {
	case <-c.released:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// await waits until blocker returns nil. After an error the claim is released. Table.mu is held.
func (c *Claim) await(ctx context.Context, blocker func() *Claim) error {
	for other := blocker(); other != nil; other = blocker() {
		if err := c.table.awaitRelease(ctx, other); err != nil {
			c.release()
			return err
		}
	}
	return nil
}

// conflictFrom returns the nearest claim that conflicts with c, from a position towards the front
// of the queue. Waiting for the nearest one makes each release wake few goroutines.
func (c *Claim) conflictFrom(position *list.Element) *Claim {
	for ; position != nil; position = position.Prev() {
		other := position.Value.(*Claim)
		if slices.ContainsFunc(c.writes, other.reads.Contains) || slices.ContainsFunc(other.writes, c.reads.Contains) {
			return other
		}
	}
	return nil
}

// AddKey adds a key to the read set of a claim of Reserve, and reports whether it is new.
func (c *Claim) AddKey(key string) (grew bool) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return c.reads.AddKey(key)
}

// AddRange is AddKey for a range.
func (c *Claim) AddRange(p subject.Pattern) (grew bool) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return c.reads.AddRange(p)
}

// LastRemoved returns the greatest revision that NoteRemoval has passed to the claim.
func (c *Claim) LastRemoved() uint64 {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return c.lastRemoved
}

// Release removes the claim from the queue. Further calls do nothing.
func (c *Claim) Release() {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.release()
}

func (c *Claim) release() {
	if c.position == nil {
		return
	}
	t := c.table
	t.queue.Remove(c.position)
	c.position = nil
	t.readers = slices.DeleteFunc(t.readers, func(other *Claim) bool { return other == c })
	t.active.Store(len(t.readers) > 0)
	close(c.released)
}
