// Package presencetest tests package presence on natskv or a server.
package presencetest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/examples/presence"
)

// A Place is a server or database for a test.
type Place struct {
	Manager jetstream.KeyValueManager // without buckets
	TTL     time.Duration             // of nodes
	Late    time.Duration             // maximum delay of an expiry
}

// Tests has the tests by name. Each needs a Place of its own.
var Tests = map[string]func(*testing.T, Place){
	"taken":  testTaken,
	"beats":  testBeats,
	"silent": testSilent,
	"leave":  testLeave,
	"follow": testFollow,
}

func open(t *testing.T, p Place) *presence.Register {
	t.Helper()
	r, err := presence.Open(t.Context(), p.Manager, p.TTL)
	check(t, err, nil)
	return r
}

func join(t *testing.T, r *presence.Register, name string) *presence.Node {
	t.Helper()
	n, err := r.Join(t.Context(), name, name+":4000")
	check(t, err, nil)
	return n
}

// check fails the test unless err is want.
func check(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got error %v, want %v", err, want)
	}
}

// requireNodes fails the test unless the register has exactly the given nodes.
func requireNodes(t *testing.T, r *presence.Register, want ...string) {
	t.Helper()
	names, err := r.Nodes(t.Context())
	check(t, err, nil)
	if !slices.Equal(names, want) {
		t.Fatalf("the nodes are %q, want %q", names, want)
	}
	for _, name := range want {
		address, err := r.Address(t.Context(), name)
		check(t, err, nil)
		if address != name+":4000" {
			t.Fatalf("%s is at %q", name, address)
		}
	}
}

// Two nodes cannot have the same name.
func testTaken(t *testing.T, p Place) {
	r := open(t, p)
	join(t, r, "ann")
	_, err := r.Join(t.Context(), "ann", "elsewhere")
	check(t, err, presence.ErrTaken)
	join(t, r, "bob")
	requireNodes(t, r, "ann", "bob")
}

// Heartbeats keep a node for longer than the TTL.
func testBeats(t *testing.T, p Place) {
	r := open(t, p)
	n := join(t, r, "ann")
	for range 4 {
		time.Sleep(p.TTL / 2)
		check(t, n.Beat(t.Context()), nil)
	}
	requireNodes(t, r, "ann")
}

// A node without heartbeats expires, and cannot affect a new node with the same name.
func testSilent(t *testing.T, p Place) {
	r := open(t, p)
	silent := join(t, r, "ann")
	time.Sleep(p.TTL + p.Late)
	requireNodes(t, r)
	check(t, silent.Beat(t.Context()), presence.ErrLost)

	join(t, r, "ann")
	check(t, silent.Beat(t.Context()), presence.ErrLost)
	check(t, silent.Leave(t.Context()), presence.ErrLost)
	requireNodes(t, r, "ann")
}

func testLeave(t *testing.T, p Place) {
	r := open(t, p)
	n := join(t, r, "ann")
	check(t, n.Leave(t.Context()), nil)
	requireNodes(t, r)
	if address, err := r.Address(t.Context(), "ann"); address != "" || err != nil {
		t.Fatal(address, err)
	}
	check(t, n.Beat(t.Context()), presence.ErrLost)
	join(t, r, "ann")
}

// Followers are notified of nodes that are present, join, leave or expire, but not of heartbeats.
func testFollow(t *testing.T, p Place) {
	r := open(t, p)
	ann := join(t, r, "ann")
	ctx, cancel := context.WithCancel(t.Context())
	events := make(chan string, 10)
	ended := make(chan error)
	go func() {
		ended <- r.Follow(ctx, func(name string) { events <- name + " came" }, func(name string) { events <- name + " went" })
	}()
	next := func(want string) {
		t.Helper()
		select {
		case have := <-events:
			if have != want {
				t.Errorf("got event %q, want %q", have, want)
			}
		case <-time.After(p.TTL + p.Late):
			t.Errorf("no event %q", want)
		}
	}
	next("ann came")
	bob := join(t, r, "bob")
	next("bob came")
	check(t, bob.Beat(t.Context()), nil)
	check(t, bob.Beat(t.Context()), nil)
	check(t, ann.Leave(t.Context()), nil)
	next("ann went")
	next("bob went")
	cancel()
	check(t, <-ended, context.Canceled)
}
