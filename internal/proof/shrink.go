package proof

import (
	"slices"
	"time"

	"github.com/revkv/kv/kvtest"
)

// Shrink minimizes a failing sequence of operations. It removes ever smaller chunks, as long as
// fails returns true for the rest.
func Shrink(ops []kvtest.Op, fails func([]kvtest.Op) bool) []kvtest.Op {
	for chunk := len(ops) / 2; chunk > 0; {
		before := len(ops)
		for i := len(ops) - chunk; i >= 0; i -= chunk {
			shorter := without(ops, i, i+chunk)
			if fails(shorter) {
				ops = shorter
				i = min(i, len(ops))
			}
		}
		if len(ops) == before {
			chunk /= 2
		}
	}
	return ops
}

// A gap is the revisions that a removed operation had written.
type gap struct {
	bucket string
	after  uint64 // the revision before the gap
	length uint64
}

// without removes ops[from:to], and renumbers the revisions that the other operations refer to.
func without(ops []kvtest.Op, from, to int) (rest []kvtest.Op) {
	m := NewModel(time.Time{})
	var gaps []gap
	for i, op := range ops {
		before := m.last(op.Bucket)
		m.Do(op)
		after := m.last(op.Bucket)
		if after < before { // the bucket was deleted
			gaps = slices.DeleteFunc(gaps, func(g gap) bool { return g.bucket == op.Bucket })
		}
		if from <= i && i < to {
			gaps = append(gaps, gap{bucket: op.Bucket, after: before, length: max(after, before) - before})
			continue
		}
		rest = append(rest, renumber(op, op.Bucket, gaps))
	}
	return rest
}

// renumber returns an operation on a bucket with the revisions that it has without the gaps.
func renumber(op kvtest.Op, bucket string, gaps []gap) kvtest.Op {
	shift := func(old uint64) uint64 {
		revision := old
		for _, g := range gaps {
			if g.bucket == bucket && old > g.after {
				revision -= min(g.length, old-g.after)
			}
		}
		return revision
	}
	op.Revision = shift(op.Revision)
	op.Last = shift(op.Last)
	op.Resume = shift(op.Resume)
	op.Batch = slices.Clone(op.Batch)
	for i := range op.Batch {
		op.Batch[i] = renumber(op.Batch[i], bucket, gaps)
	}
	return op
}
