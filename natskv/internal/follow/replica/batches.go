package replica

import (
	"sort"

	"github.com/nats-io/nats.go"
)

// Headers of atomic batches (ADR-50).
const (
	BatchIDHeader       = "Nats-Batch-Id"
	BatchSequenceHeader = "Nats-Batch-Sequence"
	BatchCommitHeader   = "Nats-Batch-Commit"
)

// A batchPlace says where a message is in an atomic batch. It is zero outside of batches.
type batchPlace struct {
	id     string
	inside bool // it is not the last message
}

func batchPlaceOf(h nats.Header) batchPlace {
	id := h.Get(BatchIDHeader)
	return batchPlace{id: id, inside: id != "" && h.Get(BatchCommitHeader) == ""}
}

// openBatches lists the revisions at which a local bucket would show a part of an atomic batch:
//
//	4 a   5 b (1 of 3)   6 c (2 of 3)   7 d (3 of 3)      5 and 6; the bucket goes from 4 to 7
type openBatches struct {
	spans []span // ascending
	id    string // the batch of the last message, if that is inside one
}

// A span is the revisions after one and up to last.
type span struct{ after, last uint64 }

// add records a message that follows the revision previous.
func (b *openBatches) add(previous, revision uint64, place batchPlace) {
	continues := b.isInside(previous)
	b.id = ""
	if !place.inside {
		return
	}
	b.id = place.id
	if continues {
		b.spans[len(b.spans)-1].last = revision
	} else {
		b.spans = append(b.spans, span{previous, revision})
	}
}

// end records that the last message, at a revision, is also the last of its batch that will arrive.
func (b *openBatches) end(revision uint64) {
	if b.isInside(revision) {
		b.spans[len(b.spans)-1].last = revision - 1
	}
	b.id = ""
}

// boundary returns the greatest revision up to one that is not inside a batch.
func (b *openBatches) boundary(revision uint64) uint64 {
	if i := b.search(revision); i < len(b.spans) && b.spans[i].after < revision {
		return b.spans[i].after
	}
	return revision
}

func (b *openBatches) isInside(revision uint64) bool { return b.boundary(revision) != revision }

// forget drops the batches that end before a boundary.
func (b *openBatches) forget(boundary uint64) { b.spans = b.spans[b.search(boundary):] }

// search returns the index of the first span that does not end before a revision.
func (b *openBatches) search(revision uint64) int {
	return sort.Search(len(b.spans), func(i int) bool { return b.spans[i].last >= revision })
}
