// Package reservation protects the read set of a transaction from concurrent writes, so that a
// transaction that keeps conflicting can commit.
//
// One rule ensures progress: the older [Claim] wins. A write waits while an older claim has
// reserved its key, and ignores younger ones. A transaction keeps its claim, and so its age, across
// attempts, unless its function outlasts the reservation. So no write disturbs the oldest
// transaction, and every transaction becomes the oldest. A granted claim waits for no other claim,
// so claims cannot deadlock.
//
// A claim reserves keys only while it is granted, which is during an attempt. To avoid wasted
// attempts, each one first waits for the older claims with which it is expected to conflict, because
// one of the two writes what the other reads:
//
//	granted   1: reads job.>, writes sum
//	waiting   2: reads sum, writes sum       after 1
//	granted   3: reads ann, writes bob       conflicts with neither
//
// An ordinary write needs no claim unless its key is reserved. It then goes before the attempts that
// have not begun, so that it waits for running transactions only.
//
// Reservations only ensure progress. Serializability comes from validation.
package reservation

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/revkv/kv/internal/base/subject"
)

// A Table holds the claims of one bucket. The zero Table is empty.
type Table struct {
	active atomic.Bool // granted is not empty

	mu           sync.Mutex // guards what follows, and the fields of claims
	tickets      uint64     // how many claims were made
	transactions list.List  // of *Claim, oldest first
	writers      list.List  // the same for ordinary writes
	granted      []*Claim   // of transactions
}

// A Claim is the place of a transaction or of an ordinary write in a table. Only Release may be
// called concurrently with its other methods.
type Claim struct {
	table    *Table
	ticket   uint64 // smaller is older
	queue    *list.List
	position *list.Element // nil after Release

	reads     *Set // nil for an ordinary write
	announced func(key string) bool
	writes    []string
	disturbed bool // see IsUndisturbed

	attemptEnded, announcementEnded signal
}

// A signal wakes the goroutines that wait for the next occurrence of an event. Table.mu guards it.
type signal struct{ next chan struct{} }

func (s *signal) notify() {
	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}

// IsActive reports whether any key is reserved. It takes no lock.
func (t *Table) IsActive() bool { return t.active.Load() }

// NewTransaction returns the claim of a transaction, which is not granted yet.
func (t *Table) NewTransaction() *Claim {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.add(&t.transactions, nil)
}

// NewWriter returns the claim of an ordinary write.
func (t *Table) NewWriter(keys []string) *Claim {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.add(&t.writers, keys)
}

func (t *Table) add(queue *list.List, writes []string) *Claim {
	t.tickets++
	c := &Claim{table: t, ticket: t.tickets, queue: queue, writes: writes}
	c.position = queue.PushBack(c)
	return c
}

// Grant ends the previous attempt of a transaction, and waits until the next can begin or ctx is
// done. That attempt is expected to make the given reads and writes. The reads are reserved, and the
// set belongs to the claim.
func (c *Claim) Grant(ctx context.Context, reads *Set, writes []string) error {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	c.endAttempt()
	c.reads = reads
	c.writes = writes
	if err := t.await(ctx, func() *signal { return c.conflictFrom(c.position.Prev(), c.ticket) }); err != nil {
		return err
	}
	present := t.tickets // writers that arrive later could keep the transaction waiting for ever
	if err := t.await(ctx, func() *signal { return c.conflictFrom(t.writers.Back(), present) }); err != nil {
		return err
	}
	t.granted = append(t.granted, c)
	t.active.Store(true)
	return nil
}

// Admit waits until no older claim reserves a key of an ordinary write, or until ctx is done.
func (c *Claim) Admit(ctx context.Context) error {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return c.admit(ctx)
}

func (c *Claim) admit(ctx context.Context) error {
	return c.table.await(ctx, func() *signal {
		owner, key := c.table.ownerOf(c.writes, c)
		switch {
		case owner == nil:
			return nil
		case owner.reads.Contains(key):
			return &owner.attemptEnded
		}
		return &owner.announcementEnded
	})
}

// Pass is Admit for a write that cannot be checked again later. It calls start before any other key
// is reserved, so a transaction that reserves one of the keys can find the write and wait for it.
func (t *Table) Pass(ctx context.Context, keys []string, start func()) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.granted) > 0 {
		c := t.add(&t.writers, keys)
		defer c.release()
		if err := c.admit(ctx); err != nil {
			return err
		}
	}
	start()
	return nil
}

// Yield waits for the youngest transaction that conflicts with a read set and a write set, or until
// ctx is done. It claims nothing.
func (t *Table) Yield(ctx context.Context, reads *Set, writes []string) error {
	probe := Claim{reads: reads, writes: writes}
	t.mu.Lock()
	defer t.mu.Unlock()
	if ended := probe.conflictFrom(t.transactions.Back(), t.tickets); ended != nil {
		return t.awaitSignal(ctx, ended)
	}
	return nil
}

// Reserved returns one of the keys that a claim older than own has reserved. If own is nil, all
// claims are older.
func (t *Table) Reserved(keys []string, own *Claim) (key string, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	owner, key := t.ownerOf(keys, own)
	return key, owner != nil
}

func (t *Table) ownerOf(keys []string, own *Claim) (owner *Claim, key string) {
	for _, c := range t.granted {
		if own != nil && c.ticket >= own.ticket {
			continue
		}
		if i := slices.IndexFunc(keys, c.reserves); i >= 0 {
			return c, keys[i]
		}
	}
	return nil, ""
}

func (c *Claim) reserves(key string) bool {
	return c.reads.Contains(key) || c.announced != nil && c.announced(key)
}

// await waits for the signals that blocker returns, until it returns nil.
func (t *Table) await(ctx context.Context, blocker func() *signal) error {
	for s := blocker(); s != nil; s = blocker() {
		if err := t.awaitSignal(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// awaitSignal waits for a signal, or until ctx is done. Table.mu is held, but not while it waits.
func (t *Table) awaitSignal(ctx context.Context, s *signal) error {
	if s.next == nil {
		s.next = make(chan struct{})
	}
	next := s.next
	t.mu.Unlock()
	defer t.mu.Lock()
	select {
	case <-next:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// conflictFrom finds the nearest claim up to a ticket that is expected to conflict with c, from a
// position towards the front of its queue. It returns the signal of its end, or nil. Waiting for the
// nearest claim makes each release wake few goroutines.
func (c *Claim) conflictFrom(position *list.Element, ticket uint64) *signal {
	for ; position != nil; position = position.Prev() {
		other := position.Value.(*Claim)
		if other.ticket > ticket {
			continue
		}
		if slices.ContainsFunc(c.writes, other.reads.Contains) || slices.ContainsFunc(other.writes, c.reads.Contains) {
			return &other.attemptEnded
		}
	}
	return nil
}

// IsOldest reports whether the table has no older claim.
func (c *Claim) IsOldest() bool {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, oldest := range [...]*list.Element{t.transactions.Front(), t.writers.Front()} {
		if oldest != nil && oldest.Value.(*Claim).ticket < c.ticket {
			return false
		}
	}
	return true
}

// HasKey reports whether a key is in the read set of a transaction. Only the owner changes that set,
// so it needs no lock.
func (c *Claim) HasKey(key string) bool { return c.reads.Contains(key) }

// HasRange is HasKey for a range. It may miss one that was added under another pattern.
func (c *Claim) HasRange(p subject.Pattern) bool { return c.reads.covers(p) }

// Announce reserves the keys among which a transaction is about to read, until the next call of
// AddKey or AddRange says which of them it has read.
func (c *Claim) Announce(contains func(key string) bool) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.announced = contains
}

// AddKey adds a key to the read set of a transaction.
func (c *Claim) AddKey(key string) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.reads.AddKey(key)
	c.endAnnouncement()
}

// AddRange is AddKey for a range.
func (c *Claim) AddRange(p subject.Pattern) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.reads.AddRange(p)
	c.endAnnouncement()
}

// endAnnouncement lets the writers proceed that only the announcement has made wait.
func (c *Claim) endAnnouncement() {
	c.announced = nil
	c.announcementEnded.notify()
}

// NoteChange tells the claims that have reserved a key that it has changed nevertheless.
func (t *Table) NoteChange(key string) {
	if t.IsActive() {
		t.noteChange(key)
	}
}

func (t *Table) noteChange(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.granted {
		c.disturbed = c.disturbed || c.reserves(key)
	}
}

// IsUndisturbed reports whether a granted claim is still held, and no reserved key has changed since
// the last call.
func (c *Claim) IsUndisturbed() bool {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	disturbed := c.disturbed
	c.disturbed = false
	return !disturbed && c.position != nil
}

// Release removes the claim from its table. Further calls do nothing.
func (c *Claim) Release() {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.release()
}

func (c *Claim) release() {
	if c.position == nil {
		return
	}
	c.queue.Remove(c.position)
	c.position = nil
	c.endAttempt()
}

func (c *Claim) endAttempt() {
	t := c.table
	t.granted = slices.DeleteFunc(t.granted, func(other *Claim) bool { return other == c })
	if len(t.granted) == 0 {
		t.granted = nil
		t.active.Store(false)
	}
	c.endAnnouncement()
	c.attemptEnded.notify()
}
