package consumer

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/inside"
)

// Consumers are saved as attachments of their bucket, so they survive a restart and are deleted
// with the bucket. As on a server, consumers with MemoryStorage are not saved.

const (
	// AttachmentName is the attachment of the first group. Later groups append "-1", "-2" and so on.
	AttachmentName = "natskv-consumers"

	groupSize    = 32          // limits new consumers; a restored group can be larger
	saveInterval = time.Second // how long progress stays unsaved
)

// A savedConsumer is the JSON form of a consumer. An attachment is an array of them.
type savedConsumer struct {
	Name    string                   `json:"name"`
	Config  jetstream.ConsumerConfig `json:"config"`
	Created time.Time                `json:"created"`
	progress
	Unacked  []delivery        `json:"unacked,omitempty"`  // in order of revision
	Exceeded map[uint64]string `json:"exceeded,omitempty"` // by revision; earlier releases have saved the keys
}

// A group is a set of consumers that share an attachment. The progress of one consumer rewrites
// only its group, however many consumers the bucket has.
type group struct {
	set       *Set
	number    int
	consumers map[*Consumer]bool // guarded by Registry.mu
	dirty     atomic.Bool        // the attachment is out of date
	scheduled atomic.Bool        // a timer is going to flush the group
	saving    sync.Mutex         // serializes saves, so that an older state never replaces a newer one
}

func attachmentName(number int) string {
	if number == 0 {
		return AttachmentName
	}
	return fmt.Sprint(AttachmentName, "-", number)
}

// groupWithSpace returns the group for a new consumer. Like addGroup, it requires Registry.mu.
func (s *Set) groupWithSpace() *group {
	for _, g := range s.groups {
		if len(g.consumers) < groupSize {
			return g
		}
	}
	return s.addGroup()
}

func (s *Set) addGroup() *group {
	g := &group{set: s, number: len(s.groups), consumers: map[*Consumer]bool{}}
	s.groups = append(s.groups, g)
	return g
}

// leaveGroup excludes the consumer from later saves.
func (c *Consumer) leaveGroup() {
	if c.group == nil {
		return
	}
	c.set.registry.mu.Lock()
	delete(c.group.consumers, c)
	c.set.registry.mu.Unlock()
	c.markDirty()
}

// saveDeletion makes the deletion of a durable consumer permanent. An ephemeral consumer can wait
// for the next periodic save: if a crash revives it, it becomes inactive again.
func (c *Consumer) saveDeletion() error {
	c.mu.Lock()
	isDurable := c.config.Durable != ""
	c.mu.Unlock()
	if !isDurable {
		return nil
	}
	return c.save()
}

// save saves the group of the consumer, if it has one. The caller must not hold c.mu.
func (c *Consumer) save() error {
	if c.group == nil {
		return nil
	}
	c.group.dirty.Store(true)
	return c.group.flush()
}

// markDirty has the consumer saved within saveInterval.
func (c *Consumer) markDirty() {
	if c.group != nil {
		c.group.markDirty()
	}
}

func (g *group) markDirty() {
	g.dirty.Store(true)
	if g.scheduled.Swap(true) {
		return
	}
	time.AfterFunc(saveInterval, func() {
		g.scheduled.Store(false)
		_ = g.flush() // the group stays dirty, so the next change or Flush retries
	})
}

// Flush saves the consumers that have changed, and waits for saves in progress. If saving fails,
// some entries are delivered again after a restart.
func (s *Set) Flush() {
	s.registry.mu.Lock()
	groups := s.groups
	s.registry.mu.Unlock()
	for _, g := range groups {
		_ = g.flush()
	}
}

// flush writes the attachment if the group is dirty. Callers that wait for the same save in
// progress share the next one.
func (g *group) flush() error {
	g.saving.Lock()
	defer g.saving.Unlock()
	if !g.dirty.Swap(false) {
		return nil
	}
	err := g.write()
	if err != nil {
		g.dirty.Store(true)
	}
	return err
}

func (g *group) write() error {
	s := g.set
	s.registry.mu.Lock()
	consumers := slices.Collect(maps.Keys(g.consumers))
	retired := s.retired
	isLast := g.number == len(s.groups)-1
	s.registry.mu.Unlock()
	if retired { // the attachment may belong to a newer set
		return nil
	}
	if len(consumers) == 0 && isLast { // any other empty group stays, because Restore stops at a missing one
		return s.bucket.Attach(context.Background(), attachmentName(g.number), nil)
	}
	saved := make([]savedConsumer, len(consumers))
	for i, c := range consumers {
		saved[i] = c.toSaved()
	}
	data, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	return s.bucket.Attach(context.Background(), attachmentName(g.number), data)
}

func (c *Consumer) toSaved() savedConsumer {
	c.mu.Lock()
	defer c.mu.Unlock()
	saved := savedConsumer{Name: c.Name, Config: c.config, Created: c.created, progress: c.progress, Exceeded: map[uint64]string{}}
	for d := range c.ledger.unacked.Ascend {
		saved.Unacked = append(saved.Unacked, *d)
	}
	for revision := range c.ledger.exceeded {
		saved.Exceeded[revision] = ""
	}
	return saved
}

// Restore starts the consumers that are saved with the bucket.
func (s *Set) Restore() {
	// All consumers join their groups before any starts, so that no group is saved incomplete.
	consumers := map[string]*Consumer{}
	for _, c := range s.load() {
		// A crash can leave a deleted consumer next to a newer one with the same name.
		switch other := consumers[c.Name]; {
		case other == nil:
			consumers[c.Name] = c
		case other.created.After(c.created):
			c.leaveGroup()
		default:
			other.leaveGroup()
			consumers[c.Name] = c
		}
	}
	for _, c := range consumers {
		if err := c.resume(); err != nil { // the bucket is deleted or the database is closed
			continue
		}
		if added, _ := s.add(c); added != c {
			c.closeWatchers()
			continue
		}
		c.begin()
	}
	s.Flush()
}

// load reads all groups, and returns their consumers.
func (s *Set) load() (consumers []*Consumer) {
	for number := 0; ; number++ {
		var stored []savedConsumer
		data, err := s.bucket.Attachment(context.Background(), attachmentName(number))
		if err != nil || json.Unmarshal(data, &stored) != nil {
			return consumers // there is no such group, or its format is unknown
		}
		if inside.KV.EngineOf(s.bucket).NeedAll(context.Background()) != nil { // the consumers could not resume
			return consumers
		}
		s.registry.mu.Lock()
		g := s.addGroup()
		for _, saved := range stored {
			c := s.fromSaved(&saved)
			c.group = g
			g.consumers[c] = true
			consumers = append(consumers, c)
			if len(saved.Unacked)+len(saved.Exceeded) > 0 { // Restore saves them again, in case they name keys
				g.dirty.Store(true)
			}
		}
		s.registry.mu.Unlock()
	}
}

func (s *Set) fromSaved(saved *savedConsumer) *Consumer {
	c := s.newConsumer(saved.Name, &saved.Config, saved.Created)
	c.progress = saved.progress
	for _, d := range saved.Unacked {
		d.Key = s.keyOf(d.Revision)
		c.ledger.add(&d)
		c.ledger.schedule(&d, d.Due)
	}
	for revision := range saved.Exceeded {
		d := &delivery{Key: s.keyOf(revision), Revision: revision}
		c.ledger.add(d)
		c.ledger.markExceeded(d)
	}
	return c
}

// keyOf returns the key of a revision, or "" if the bucket has lost it. The first recheck then forgets
// its delivery. All keys are loaded.
func (s *Set) keyOf(revision uint64) string { return inside.KV.EngineOf(s.bucket).KeyOf(revision) }

// resume is the counterpart of start for a saved consumer.
func (c *Consumer) resume() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	state, err := stateOf(c.set.bucket)
	if err != nil {
		return err
	}
	// A power cut may have taken the last revisions, and their numbers will be used again. Only a
	// start revision that has not been reached may lie in the future.
	if c.Sent > 0 || c.config.OptStartSeq == 0 {
		c.Last = min(c.Last, state.newest)
		c.Floor.Stream = min(c.Floor.Stream, state.newest)
	}
	c.Skipped = min(c.Skipped, state.newest)
	for _, d := range c.ledger.all() {
		if d.Revision > state.newest {
			c.ledger.remove(d)
		}
	}
	return c.open(&c.config)
}
