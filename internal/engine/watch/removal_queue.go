package watch

import (
	"container/heap"

	"github.com/revkv/kv/internal/base/shrink"
)

// A removalQueue holds the removals that a watcher has yet to deliver. It is a heap, ordered by
// revision and then by arrival.
type removalQueue struct {
	heap    []queuedRemoval
	peak    shrink.Peak
	arrived uint64 // how many were ever pushed
}

type queuedRemoval struct {
	removal
	revision uint64 // a copy, so that comparisons read no version
	number   uint64
}

func (q *removalQueue) push(r removal) {
	q.arrived++
	heap.Push(q, queuedRemoval{r, r.Revision, q.arrived})
}

func (q *removalQueue) first() removal { return q.heap[0].removal }

func (q *removalQueue) pop() removal {
	r := q.first()
	heap.Pop(q)
	return r
}

// The remaining methods implement heap.Interface.

func (q *removalQueue) Len() int      { return len(q.heap) }
func (q *removalQueue) Swap(i, j int) { q.heap[i], q.heap[j] = q.heap[j], q.heap[i] }
func (q *removalQueue) Push(r any)    { q.heap = append(q.heap, r.(queuedRemoval)) }

func (q *removalQueue) Less(i, j int) bool {
	a, b := &q.heap[i], &q.heap[j]
	return a.revision < b.revision || a.revision == b.revision && a.number < b.number
}

// Pop returns nil, which saves an allocation.
func (q *removalQueue) Pop() any {
	last := len(q.heap) - 1
	q.heap[last] = queuedRemoval{}
	q.heap = shrink.Slice(q.heap[:last], &q.peak)
	return nil
}
