package server

import (
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// RepublishBucket applies the RePublish setting of a bucket that was just created or updated. It
// does nothing while the database has no open server.
func RepublishBucket(db *kv.DB, b *kv.Bucket) {
	if d := databaseOf(db); d.IsOpen() {
		d.stream(b).republisher.refresh()
	}
}

// A republisher sends every revision of a bucket to the subscribers of a mapped subject.
//
// As in nats-server, that is part of the write: the message is in the subscribers' output buffers
// when the write returns. There is no queue that could overflow, except for those buffers.
type republisher struct {
	database *database
	bucket   *kv.Bucket
	route    atomic.Pointer[route] // nil if nothing is republished

	mu            sync.Mutex // guards the following fields
	stopObserving func()     // nil if the bucket is not observed
	closed        bool
}

// A route is a parsed RePublish setting.
type route struct {
	transform   *streamcfg.Transform
	headersOnly bool
}

// routeOf returns the route of a bucket, or nil.
func routeOf(b *kv.Bucket) *route {
	set := streamcfg.RepublishOf(new(b.Config()))
	if set == nil {
		return nil
	}
	transform := streamcfg.NewTransform(set.Source, set.Destination)
	if transform == nil { // the destination is empty
		return nil
	}
	return &route{transform: transform, headersOnly: set.HeadersOnly}
}

// refresh applies the current configuration of the bucket. A change of the route loses no
// revision: each takes either the old route or the new one.
func (r *republisher) refresh() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	route := routeOf(r.bucket)
	if route == nil {
		r.stop()
		return
	}
	r.route.Store(route)
	if r.stopObserving == nil {
		r.stopObserving, _ = r.bucket.Observe(r.send) // fails only if the bucket is deleted or closed
	}
}

// close stops republishing for good.
func (r *republisher) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	r.stop()
}

// stop requires r.mu.
func (r *republisher) stop() {
	r.route.Store(nil)
	if r.stopObserving != nil {
		r.stopObserving()
		r.stopObserving = nil
	}
}

// watchers returns how many of the bucket's watchers belong to the republisher.
func (r *republisher) watchers() int {
	if r.route.Load() == nil {
		return 0
	}
	return 1
}

// send republishes one revision. It runs while the bucket is locked.
func (r *republisher) send(e kv.Entry, previous uint64) {
	route := r.route.Load()
	if route == nil {
		return
	}
	subject := route.transform.Apply(streamcfg.SubjectOf(e.Bucket, e.Key))
	if subject == "" {
		return
	}
	m := broker.Message{Subject: subject, Header: message.DirectHeader(r.bucket, &e), Body: message.BodyOf(&e)}
	m.Header = message.AppendNumber(m.Header, jetstream.LastSequenceHeader, previous)
	if route.headersOnly {
		m.Header = message.AppendNumber(m.Header, "Nats-Msg-Size", uint64(len(m.Body)))
		m.Body = nil
	}
	m.Header = append(m.Header, "\r\n"...)
	for _, a := range r.database.openServers() {
		a.broker.Send(&m)
		a.broker.Throttle()
	}
}
