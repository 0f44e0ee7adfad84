package consumer

import (
	"maps"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// Clients gives access to the clients of all open servers of a database.
type Clients interface {
	// Send sends a message to the subscribers of a subject, and returns how many received it.
	Send(subject string, m *broker.Message) int

	// HasSubscriber reports whether Send would find a subscriber.
	HasSubscriber(subject string) bool

	// HasQueueGroup reports whether a subject has a subscriber without wildcards in a queue
	// group. The empty group stands for plain subscribers.
	HasQueueGroup(subject, group string) bool

	// IsOpen reports whether there is an open server. It does not block.
	IsOpen() bool
}

// A Registry holds the state that the consumers of all buckets of a database share.
type Registry struct {
	clients Clients

	mu      sync.Mutex             // guards the following fields and all sets; see the lock order
	pushing map[string][]*Consumer // by deliver subject
	orphans map[orphan]int
}

// NewRegistry returns an empty registry.
func NewRegistry(c Clients) *Registry {
	return &Registry{clients: c, pushing: map[string][]*Consumer{}, orphans: map[orphan]int{}}
}

// Interest tells the push consumers of a deliver subject that its subscribers have changed.
func (r *Registry) Interest(subject string) {
	r.mu.Lock()
	consumers := slices.Clone(r.pushing[subject])
	r.mu.Unlock()
	for _, c := range consumers {
		c.bind()
	}
}

// changeDeliverSubject moves a push consumer from one deliver subject to another.
func (r *Registry) changeDeliverSubject(c *Consumer, from, to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removePushing(c, from)
	r.addPushing(c, to)
}

// addPushing and removePushing require r.mu.
func (r *Registry) addPushing(c *Consumer, subject string) {
	if subject != "" {
		r.pushing[subject] = append(r.pushing[subject], c)
	}
}

func (r *Registry) removePushing(c *Consumer, subject string) {
	r.pushing[subject] = slices.DeleteFunc(r.pushing[subject], func(other *Consumer) bool { return other == c })
	if len(r.pushing[subject]) == 0 {
		delete(r.pushing, subject)
	}
}

// A Set holds the consumers of one bucket.
type Set struct {
	registry *Registry
	bucket   *kv.Bucket
	stream   string

	// These fields are guarded by registry.mu.
	consumers     map[string]*Consumer
	groups        []*group
	extraWatchers int
	retired       bool
}

// NewSet returns an empty set for a bucket.
func (r *Registry) NewSet(b *kv.Bucket) *Set {
	return &Set{registry: r, bucket: b, stream: streamcfg.StreamPrefix + b.Name(), consumers: map[string]*Consumer{}}
}

// Find returns the consumer with a name, or nil.
func (s *Set) Find(name string) *Consumer {
	s.registry.mu.Lock()
	defer s.registry.mu.Unlock()
	return s.consumers[name]
}

// All returns the consumers in no particular order.
func (s *Set) All() []*Consumer {
	s.registry.mu.Lock()
	defer s.registry.mu.Unlock()
	return slices.Collect(maps.Values(s.consumers))
}

// ExtraWatchers returns how many watchers of the bucket the consumers use beyond one each.
func (s *Set) ExtraWatchers() int {
	s.registry.mu.Lock()
	defer s.registry.mu.Unlock()
	return s.extraWatchers
}

// Retire makes the set reject new consumers and stop saving.
func (s *Set) Retire() {
	s.registry.mu.Lock()
	defer s.registry.mu.Unlock()
	s.retired = true
}

// add publishes a consumer that no other goroutine knows yet, and returns it. If the name is taken,
// add returns that consumer instead. A consumer without a group is assigned to one.
func (s *Set) add(c *Consumer) (*Consumer, error) {
	s.registry.mu.Lock()
	defer s.registry.mu.Unlock()
	if s.retired || !s.registry.clients.IsOpen() {
		return nil, nats.ErrConnectionClosed
	}
	if existing := s.consumers[c.Name]; existing != nil {
		return existing, nil
	}
	if c.group == nil && !c.config.MemoryStorage {
		c.group = s.groupWithSpace()
	}
	if c.group != nil {
		c.group.consumers[c] = true
	}
	if c.needsAcks() {
		s.extraWatchers++
	}
	s.consumers[c.Name] = c
	s.registry.addPushing(c, c.config.DeliverSubject)
	return c, nil
}

// remove frees the name of a consumer. The caller holds c.mu.
func (s *Set) remove(c *Consumer) {
	s.registry.mu.Lock()
	defer s.registry.mu.Unlock()
	if c.needsAcks() {
		s.extraWatchers--
	}
	delete(s.consumers, c.Name)
	s.registry.removePushing(c, c.config.DeliverSubject)
}
