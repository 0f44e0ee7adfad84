// Package presence keeps a register of the running nodes of a service in a NATS Key-Value bucket.
// Nodes join under a name and send heartbeats. A node without heartbeats expires, and followers are
// notified.
//
// The package uses jetstream.KeyValue and does not import revkv. The caller of Open chooses a
// server or package natskv; cmd/presence does it with a flag. The tests are in package
// presencetest. They run here in a testing/synctest bubble, where a TTL of 30 seconds takes no
// time, and in module natstest on a server.
package presence

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

var (
	// ErrTaken is returned by Join if another node has the name.
	ErrTaken = errors.New("the name is taken")

	// ErrLost is returned to a node that has expired. Another node may have its name.
	ErrLost = errors.New("the node has lost its name")
)

// A Register lists the running nodes.
type Register struct{ nodes jetstream.KeyValue }

// Open opens the register, and creates it if necessary. A node expires if it sends no heartbeat for
// ttl.
func Open(ctx context.Context, js jetstream.KeyValueManager, ttl time.Duration) (*Register, error) {
	nodes, err := js.CreateOrUpdateKeyValue(ctx, jetstream.KeyValueConfig{
		Bucket:         "presence",
		Description:    "running nodes and their addresses",
		TTL:            ttl,
		LimitMarkerTTL: time.Minute, // followers are notified when a node expires
	})
	if err != nil {
		return nil, fmt.Errorf("open the register: %w", err)
	}
	return &Register{nodes}, nil
}

// A Node is a member of the register. Its methods must not be called concurrently.
type Node struct {
	nodes    jetstream.KeyValue
	name     string
	address  string
	revision uint64 // of its last write
}

// errInFlight is how a replicated bucket rejects a conditional write while another write of the key
// is in progress. That can be the client's own, which has just been acknowledged.
var errInFlight = &jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequenceConstant}

// decide repeats a conditional write until the bucket has evaluated its condition.
func decide(write func() (uint64, error)) (revision uint64, err error) {
	for {
		revision, err := write()
		if !errors.Is(err, errInFlight) {
			return revision, err
		}
		time.Sleep(time.Millisecond)
	}
}

// Join adds a node to the register. If several nodes join with the same name, one succeeds and the
// others get ErrTaken.
func (r *Register) Join(ctx context.Context, name, address string) (*Node, error) {
	revision, err := decide(func() (uint64, error) { return r.nodes.Create(ctx, name, []byte(address)) })
	switch {
	case errors.Is(err, jetstream.ErrKeyExists):
		return nil, ErrTaken
	case err != nil:
		return nil, fmt.Errorf("join as %q: %w", name, err)
	}
	return &Node{nodes: r.nodes, name: name, address: address, revision: revision}, nil
}

// Beat sends a heartbeat. After ErrLost the node may join again.
func (n *Node) Beat(ctx context.Context) error {
	revision, err := decide(func() (uint64, error) { return n.nodes.Update(ctx, n.name, []byte(n.address), n.revision) })
	if err != nil {
		return n.lost("beat", err)
	}
	n.revision = revision
	return nil
}

// Leave removes the node. It returns ErrLost if the node has expired, and does not remove another
// node with its name.
func (n *Node) Leave(ctx context.Context) error {
	_, err := decide(func() (uint64, error) { return 0, n.nodes.Delete(ctx, n.name, jetstream.LastRevision(n.revision)) })
	if err != nil {
		return n.lost("leave", err)
	}
	return nil
}

// lost returns ErrLost if another write has changed the key.
func (n *Node) lost(op string, err error) error {
	if errors.Is(err, jetstream.ErrKeyRevisionMismatch) {
		return ErrLost
	}
	return fmt.Errorf("%s as %q: %w", op, n.name, err)
}

// Nodes returns the names of all nodes in ascending order.
func (r *Register) Nodes(ctx context.Context) ([]string, error) {
	names, err := r.nodes.Keys(ctx)
	if err != nil && !errors.Is(err, jetstream.ErrNoKeysFound) {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	return names, nil
}

// Address returns the address of a node, or "" if there is no such node.
func (r *Register) Address(ctx context.Context, name string) (string, error) {
	e, err := r.nodes.Get(ctx, name)
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound):
		return "", nil
	case err != nil:
		return "", fmt.Errorf("look %q up: %w", name, err)
	}
	return string(e.Value()), nil
}

// Follow calls came for each node that is in the register or joins, and went for each node that
// leaves or expires. It returns when ctx is done.
func (r *Register) Follow(ctx context.Context, came, went func(name string)) error {
	w, err := r.nodes.WatchAll(ctx, jetstream.MetaOnly())
	if err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	defer func() { _ = w.Stop() }()
	present := map[string]bool{}
	for e := range w.Updates() {
		switch {
		case e == nil: // the initial entries are complete
		case e.Operation() != jetstream.KeyValuePut:
			if present[e.Key()] {
				delete(present, e.Key())
				went(e.Key())
			}
		case !present[e.Key()]:
			present[e.Key()] = true
			came(e.Key())
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return errors.New("follow: the register is gone")
}
