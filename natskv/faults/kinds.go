package faults

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/intercept"
	"github.com/revkv/kv/natskv/internal/label"
)

// timeout is how long nats.go waits for a response if the context has no deadline.
const timeout = 5 * time.Second

// untilTimeout returns a context that expires when nats.go would time out.
func untilTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx.Value(lateKey{}) != nil {
		return context.WithTimeout(ctx, 0)
	}
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}

// lateKey marks the context of a call that is made after its timeout.
type lateKey struct{}

// Fail returns a Fault that does not make the call and returns err.
func Fail(err error) Fault {
	return func(ctx context.Context, c *Call, _ func(context.Context) error) error {
		noteFault(ctx, "Fail", c)
		return err
	}
}

// Close does not make the call and returns nats.ErrConnectionClosed. It closes a watcher:
//
//	faults.Nth(3, "Event", faults.Close) // after two events
func Close(ctx context.Context, c *Call, _ func(context.Context) error) error {
	noteFault(ctx, "Close", c)
	return closed(ctx)
}

// LoseRequest does not make the call. The caller gets a timeout.
func LoseRequest(ctx context.Context, c *Call, _ func(context.Context) error) error {
	noteFault(ctx, "LoseRequest", c)
	return awaitTimeout(ctx)
}

// awaitTimeout returns the error of a call without a response, when that times out.
func awaitTimeout(ctx context.Context) error {
	ctx, cancel := untilTimeout(ctx)
	defer cancel()
	<-ctx.Done()
	return timedOut(ctx, ctx.Err())
}

// LoseAnswer makes the call, but the caller gets a timeout.
func LoseAnswer(ctx context.Context, c *Call, do func(context.Context) error) error {
	noteFault(ctx, "LoseAnswer", c)
	waiting, cancel := untilTimeout(ctx)
	defer cancel()
	_ = do(ctx)
	discard(c)
	<-waiting.Done()
	return timedOut(ctx, waiting.Err())
}

// SendLate makes the call at the moment when the caller gets a timeout. This happens to writes
// during a reconnect: the client buffers them, and sends them before anything else.
func SendLate(ctx context.Context, c *Call, do func(context.Context) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	noteFault(ctx, "SendLate", c)
	err := awaitTimeout(ctx)
	_ = do(context.WithValue(context.WithoutCancel(ctx), lateKey{}, true))
	discard(c)
	return err
}

// discard stops a watcher or lister that the caller does not receive.
func discard(c *Call) {
	switch s := c.Result.(type) {
	case interface{ Stop() error }:
		_ = s.Stop()
	case *kv.Watcher:
		s.Stop()
	}
}

// Truncate returns half of the result of Keys, ListKeys and History, at the deadline of the context
// and without an error. nats.go does that if the context expires during a listing, so a program
// must check the context afterwards. Truncate has no effect on other methods, or without a
// deadline.
func Truncate(ctx context.Context, c *Call, do func(context.Context) error) error {
	err := do(ctx)
	if _, ok := ctx.Deadline(); !ok || err != nil {
		return err
	}
	if c.Method == "Keys" || c.Method == "ListKeys" || c.Method == "History" {
		noteFault(ctx, "Truncate", c)
	}
	if intercept.CallOf(ctx) != nil && (c.Method == "Keys" || c.Method == "History") {
		<-ctx.Done()
		return ctx.Err() // a *kv.Bucket reports an incomplete listing
	}
	switch r := c.Result.(type) {
	case []string:
		<-ctx.Done()
		c.Result = r[:len(r)/2]
		if len(r) == 1 {
			return jetstream.ErrNoKeysFound
		}
	case []jetstream.KeyValueEntry:
		<-ctx.Done()
		c.Result = r[:len(r)/2]
		if len(r) == 1 {
			return jetstream.ErrKeyNotFound
		}
	case jetstream.KeyLister:
		var keys []string
		for key := range r.Keys() {
			keys = append(keys, key)
		}
		l := lister{KeyLister: r, keys: make(chan string, len(keys))}
		for _, key := range keys[:len(keys)/2] {
			l.keys <- key
		}
		context.AfterFunc(ctx, func() { close(l.keys) })
		c.Result = l
	}
	return nil
}

// A lister replaces the keys of a complete listing.
type lister struct {
	label.Of[jetstream.KeyLister]
	jetstream.KeyLister
	keys chan string
}

func (l lister) Keys() <-chan string { return l.keys }
func (l lister) Stop() error         { return nil }

// Delay returns a Fault that makes the call at once, but delays the response. The caller gets a
// timeout if the delay is longer. An Event is delivered after the delay.
func Delay(d time.Duration) Fault {
	return func(ctx context.Context, c *Call, do func(context.Context) error) error {
		noteFault(ctx, "Delay("+d.String()+")", c)
		if c.Method == "Event" {
			select {
			case <-time.After(d):
				return do(ctx)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		waiting, cancel := untilTimeout(ctx)
		defer cancel()
		err := do(ctx)
		select {
		case <-time.After(d):
			return err
		case <-waiting.Done():
			discard(c)
			return timedOut(ctx, waiting.Err())
		}
	}
}

// Before returns a Fault that calls f before it makes the call, for example to let a competing
// write go first:
//
//	faults.Nth(1, "Update", faults.Before(func() { rival.PutString(ctx, "a", "2") }))
//
// If the call and the rival are both Edits of one key of a *kv.Bucket, give the rival another
// database, or it fails with kv.ErrDeadlock.
func Before(f func()) Fault {
	return func(ctx context.Context, c *Call, do func(context.Context) error) error {
		if f != nil {
			noteFault(ctx, "Before", c)
			f()
		}
		return do(ctx)
	}
}

// A Recorder records calls:
//
//	var calls faults.Recorder
//	b = faults.Wrap(b, calls.Record)
type Recorder struct {
	mu    sync.Mutex
	calls []string
}

// Record is a Fault that records the call and makes it.
func (r *Recorder) Record(ctx context.Context, c *Call, do func(context.Context) error) error {
	r.mu.Lock()
	r.calls = append(r.calls, c.String())
	r.mu.Unlock()
	return do(ctx)
}

// Calls returns the recorded calls, in the form of [Call.String].
func (r *Recorder) Calls() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]string(nil), r.calls...)
}

// String returns "faults.Recorder". To print the calls, use [Recorder.Calls].
func (r *Recorder) String() string { return "faults.Recorder" }

// GoString is [Recorder.String], for the verb %#v.
func (r *Recorder) GoString() string { return r.String() }

// LogValue is [Recorder.String], for package slog.
func (r *Recorder) LogValue() slog.Value { return slog.StringValue(r.String()) }
