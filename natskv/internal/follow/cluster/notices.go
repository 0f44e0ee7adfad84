package cluster

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// A stream has no message for a new configuration, an erasure, or its own deletion, so the feed
// does not deliver them. The replicator's periodic check finds them, but only after some seconds.
// Until then, a database would return an erased value, or write to a recreated bucket with the
// revisions of the old one.
//
// Two sources report such changes at once: the advisories that the server publishes, and the
// notices that databases publish on the subject of their turns. Both can be lost, so they never
// change the cache. They only start a check, or raise a [staleFlag], which makes the calls that
// depend on the change wait for that check. A reconnect raises a flag too, because reports may have
// been missed.
//
// For example, database A erases a key, and publishes the notice "removed". Database B raises
// bucket.removals and starts a check. A fresh read in B waits until the check has dropped the key
// from the cache. An ordinary read does not wait.
//
// Two more messages make checks cheaper. A hint names purged keys, so that a check need not search
// for them. The report of a sweep needs no check at all, because reads hide its keys already: see
// [replica.Replicator.Swept].

const (
	// peerSubject carries turns and notices. The name of the bucket follows.
	peerSubject = "_revkv.turn."

	// advisorySubject is followed by the event and the name of the stream.
	advisorySubject = "$JS.EVENT.ADVISORY.STREAM."
)

// A notice says what a database has done to a bucket.
type notice string

const (
	noticeChanged notice = "changed"
	noticeRemoved notice = "removed"
	noticeDeleted notice = "deleted"
)

// A peerMessage has a notice or a hint, or else requests or ends a turn.
type peerMessage struct {
	turn
	Notice notice `json:"notice,omitempty"`

	// Purged is for Replicator.Hint. Versions that do not know it see the end of a turn that never
	// ran.
	Purged map[string]uint64 `json:"purged,omitempty"`
	// Swept says that the server has acknowledged these purges, which were of expired delete
	// markers. Versions that do not know it see a hint.
	Swept bool `json:"swept,omitempty"`
}

// announce sends a notice to the other databases.
func (r *remote) announce(bucket string, n notice) {
	r.tellPeers(bucket, &peerMessage{Owner: r.id, Notice: n})
}

// hint tells all databases where their next check should look for removals.
func (b *bucket) hint(purged map[string]uint64) {
	b.replicator.Hint(purged)
	b.remote.tellPeers(b.name, &peerMessage{Owner: b.remote.id, Purged: purged})
}

func (r *remote) tellPeers(bucket string, message any) {
	if r.nc.IsConnected() { // the client would buffer it until it is out of date
		_ = r.nc.Publish(peerSubject+bucket, broker.JSON(message))
	}
}

// listen receives turns, notices and advisories until stop is called. Subscribing fails only if the
// connection is closed, which the replicator reports.
func (b *bucket) listen() (stop func()) {
	nc := b.remote.nc
	advisories, _ := nc.Subscribe(advisorySubject+"*."+streamName(b.name), b.onAdvisory)
	peers, _ := nc.Subscribe(peerSubject+b.name, b.onPeerMessage)
	return func() {
		_ = advisories.Unsubscribe()
		_ = peers.Unsubscribe()
	}
}

func (b *bucket) onPeerMessage(m *nats.Msg) {
	message := new(peerMessage)
	if json.Unmarshal(m.Data, message) != nil || message.Owner == b.remote.id {
		return
	}
	if message.Swept {
		b.onPeerSwept(message.Purged)
		return
	}
	if message.Purged != nil {
		b.replicator.Hint(message.Purged)
		return
	}
	switch message.Notice {
	case "":
		b.turns.receive(&message.turn)
		return
	case noticeRemoved:
		b.removals.raise()
	case noticeDeleted:
		b.suspectReplacement()
	default:
		b.changes.raise()
	}
	b.replicator.Repair()
}

func (b *bucket) onAdvisory(m *nats.Msg) {
	event, _, _ := strings.Cut(strings.TrimPrefix(m.Subject, advisorySubject), ".")
	switch event {
	case "DELETED": // a restore may follow, which the handles survive unless a check comes first
		b.suspectReplacement()
	case "CREATED", "RESTORE_COMPLETE":
		b.suspectReplacement()
		b.replicator.Repair()
	case "UPDATED":
		b.changes.raise()
		b.replicator.Repair()
	case "LEADER_ELECTED": // the server of the consumer may have died
		b.replicator.Repair()
	}
}

// noteReconnect flags the stream as possibly replaced if the connection has reconnected since the
// last call, because notices may have been missed. It returns the number of reconnects.
func (b *bucket) noteReconnect() uint64 {
	n := b.remote.nc.Stats().Reconnects
	if n != b.reconnects.Load() {
		b.suspectReplacement()
		b.reconnects.Store(n)
	}
	return n
}

// A staleFlag records that the cache may lack a change of the stream. It has two counters instead
// of a bool, because a check covers only the reports that preceded it: raised counts the reports,
// and settled is the value that raised had before a check that has completed.
type staleFlag struct{ raised, settled atomic.Uint64 }

func (f *staleFlag) raise() { f.raised.Add(1) }

func (f *staleFlag) isRaised() bool { return f.settled.Load() < f.raised.Load() }

// settle waits for a check of the cache if the flag is raised, and returns at once otherwise.
func (b *bucket) settle(ctx context.Context, f *staleFlag) error {
	raised, settled := f.raised.Load(), f.settled.Load()
	if settled >= raised {
		return nil
	}
	if err := b.refresh(ctx); err != nil {
		return err
	}
	f.settled.CompareAndSwap(settled, raised)
	return nil
}
