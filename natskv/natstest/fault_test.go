package natstest

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// Packages faults and explore have faults that look unlikely. These tests show them with a server.

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A watcher closes on a healthy connection if its consumer is lost and the server rejects a new
// one.
func TestWatcherCloses(t *testing.T) {
	t.Parallel()
	s := start(t, t.TempDir())
	js := connectTo(t, s)
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
	succeed(t, err)
	w, err := b.WatchAll(t.Context())
	succeed(t, err)
	if e := <-w.Updates(); e != nil {
		t.Fatalf("entry %v", e)
	}

	stream, err := js.Stream(t.Context(), "KV_b")
	succeed(t, err)
	for name := range stream.ConsumerNames(t.Context()).Name() {
		succeed(t, stream.DeleteConsumer(t.Context(), name)) // as a server does if its client is out of reach
	}
	_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "other"})
	succeed(t, err)
	account, err := s.LookupAccount(server.DEFAULT_GLOBAL_ACCOUNT)
	succeed(t, err)
	limits := server.JetStreamAccountLimits{MaxMemory: -1, MaxStore: -1, MaxStreams: -1, MaxConsumers: 1}
	succeed(t, account.UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}))

	select {
	case _, open := <-w.Updates():
		if open {
			t.Fatal("an entry that nobody wrote")
		}
	case <-time.After(time.Minute):
		t.Fatal("the watcher is open")
	}
	_, err = b.PutString(t.Context(), "a", "1")
	succeed(t, err)
}

// A write during a reconnect times out, and happens later.
func TestWriteAfterTimeout(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, dir)
	var l line
	l.to(s)
	js := l.connect(t)
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
	succeed(t, err)

	l.to(nil)
	s.Shutdown()
	s.WaitForShutdown()
	eventually(t, "disconnected", js.Conn().IsReconnecting)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = b.PutString(ctx, "a", "late")
	if err != context.DeadlineExceeded {
		t.Fatalf("error %v", err)
	}

	l.to(start(t, dir))
	require.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		e, err := b.Get(ctx, "a")
		return err == nil && string(e.Value()) == "late"
	}, time.Minute, 10*time.Millisecond)
}

// A listing whose context ends returns some of the keys, without an error.
func TestListingIsCut(t *testing.T) {
	t.Parallel()
	js := connect(t)
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", Storage: jetstream.MemoryStorage})
	succeed(t, err)
	const all = 20000
	for i := range all {
		_, err := js.PublishAsync(fmt.Sprint("$KV.b.", i), nil, jetstream.WithStallWait(time.Minute))
		succeed(t, err)
	}
	<-js.PublishAsyncComplete()
	require.Eventually(t, func() bool {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		before := js.Conn().Stats().InMsgs
		go func() {
			for ctx.Err() == nil && js.Conn().Stats().InMsgs < before+all/10 {
				runtime.Gosched()
			}
			cancel()
		}()
		keys, err := b.Keys(ctx)
		return err == nil && len(keys) < all
	}, time.Minute, time.Millisecond)
}
