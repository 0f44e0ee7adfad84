package kv

import (
	"context"
	"slices"
	"strings"
)

// A batch of Load has at most this many keys and, not counting its last value, this many bytes.
const (
	loadKeys  = 1024
	loadBytes = 1 << 20
)

// A commitFunc writes a batch, which can be empty. It may overwrite the slice, and must not keep it.
type commitFunc func(ctx context.Context, ops []Op) error

// A loadBatch collects the operations of a load, and commits them whenever it is full. It has one
// operation for each key, and copies the keys and values, because the caller may reuse their memory.
type loadBatch struct {
	b          *innerBucket
	commit     commitFunc
	keepsFirst bool // of two operations on a key; otherwise the last one wins

	ops      []Op
	at       map[string]int  // the index of each key in ops
	keys     strings.Builder // copies of the keys
	values   []byte          // copies of the values
	size     int64           // of the keys and values
	keyBytes int64           // of the keys alone
}

func newLoadBatch(b *innerBucket, commit commitFunc) *loadBatch {
	return &loadBatch{b: b, commit: commit, at: map[string]int{}}
}

func sizeOf(op Op) int64 { return int64(len(op.key) + len(op.value)) }

// write adds an operation of a size, and flushes the batch when it is full.
func (q *loadBatch) write(ctx context.Context, op Op, size int64) error {
	if overflows(q.b, q.size+size) {
		if err := q.flush(ctx); err != nil {
			return err
		}
	}
	q.size += size
	q.keyBytes += int64(len(op.key))
	q.add(op)
	if !q.isFull() {
		return nil
	}
	return q.flush(ctx)
}

func (q *loadBatch) isFull() bool {
	maxKeys := loadKeys
	if q.b.isRemote() {
		maxKeys = remoteLoadKeys
	}
	return len(q.ops) >= maxKeys || q.size-q.keyBytes >= loadBytes
}

// add adds an operation to the batch. A value that fills a batch is not copied, because it is written
// or rejected before the next pair is read.
func (q *loadBatch) add(op Op) {
	if len(op.value) < loadBytes {
		start := len(q.values)
		q.values = append(q.values, op.value...)
		op.value = slices.Clip(q.values[start:])
	}
	if i, repeated := q.at[op.key]; repeated {
		if !q.keepsFirst {
			op.key = q.ops[i].key
			q.ops[i] = op
		}
		return
	}
	op.key = q.copyKey(op.key)
	q.at[op.key] = len(q.ops)
	q.ops = append(q.ops, op)
}

// copyKey returns a copy of a key. The keys of a batch share their allocations (BenchmarkLoad).
func (q *loadBatch) copyKey(key string) string {
	start := q.keys.Len()
	q.keys.WriteString(key)
	return q.keys.String()[start:]
}

// flush commits the batch and begins the next one.
func (q *loadBatch) flush(ctx context.Context) error {
	if err := q.commit(ctx, q.ops); err != nil {
		return err
	}
	clear(q.ops)
	clear(q.at)
	q.ops = q.ops[:0]
	q.keys.Reset()
	q.values = q.values[:0]
	q.size = 0
	q.keyBytes = 0
	return nil
}
