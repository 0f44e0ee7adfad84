package replica

import (
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/inside"
)

// A rollback deletes a key only if it is certain that the key was new. The engine needs proof that
// the first message that it sees of a key has not replaced one that it has missed. There are two:
// the message was guarded as a Create is, or the feed had delivered everything before it.

// isGuardedAsNew reports whether a server has accepted a message only because its key had none.
func isGuardedAsNew(h nats.Header) bool {
	return h.Get(jetstream.ExpectedLastSubjSeqHeader) == "0" && h.Get(jetstream.ExpectedLastSubjSeqSubjHeader) == ""
}

// isNext reports whether a message follows the received ones, and no hole before it awaits its
// successor, which this message could be.
func (t *holeTracker) isNext(revision uint64) bool {
	return t.closed == t.received && revision == t.received+1
}

// vouch passes the proofs for the pending messages up to a revision to the engine.
func (a *applier) vouch(upTo uint64) {
	n, _ := slices.BinarySearch(a.vouched, upTo+1)
	inside.KV.EngineOf(a.local.Bucket()).Vouch(a.vouched[:n])
	a.vouched = slices.Delete(a.vouched, 0, n)
}
