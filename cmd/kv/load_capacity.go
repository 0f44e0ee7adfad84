package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/internal/refill"
)

// This file loads into a bucket that has a size limit, and does not evict.

// applyWithinLimit runs apply. If the bucket could become full before --delete frees space, it
// rehearses the load first. It then performs the writes that free space before the others, or
// rejects a load that cannot fit.
func (l *loader) applyWithinLimit(b backend.Bucket, apply applyFunc) error {
	r := l.rehearse(b, apply)
	switch {
	case r == nil || !r.overflows:
		return apply(b)
	case r.needed() > r.limit:
		return l.applyOversized(b, apply, r)
	case l.dryRun:
		return apply(b)
	}
	if err := l.copyInputs(); err != nil {
		return err
	}
	l.inThisPass = func(key string) bool { return r.freeing[hashKey(key)] }
	if err := apply(b); err != nil {
		return err
	}
	l.inThisPass = func(key string) bool { return !r.freeing[hashKey(key)] }
	return apply(b)
}

// applyOversized handles a load whose result exceeds the limit.
func (l *loader) applyOversized(b backend.Bucket, apply applyFunc, r *rehearsal) error {
	sizes := fmt.Sprintf("the load needs %d bytes, and the limit of the bucket is %d", r.needed(), r.limit)
	mayExpire := l.ttl > 0 || b.Config().TTL > 0 // which frees space during the load
	if mayExpire || !l.deleteOthers {
		if l.dryRun {
			l.sizeNote = "the file does not fit: " + sizes
		}
		return apply(b)
	}
	if b.Config().History > 1 {
		sizes += "; replaced and deleted values stay in its history"
	}
	err := &kv.BucketError{Op: "load", Bucket: b.Name(), Reason: sizes, Err: kv.ErrBucketFull}
	if !l.dryRun {
		return err
	}
	l.overflow = err
	return apply(b)
}

// rehearse runs apply without writing. It returns nil if that is unnecessary. It also does so after
// an error, such as a denied read, and the load then proceeds without a check of its size.
func (l *loader) rehearse(b backend.Bucket, apply applyFunc) *rehearsal {
	limit := b.Config().MaxBytes
	if limit <= 0 || !l.deleteOthers && !l.dryRun {
		return nil
	}
	status, err := b.Status(l.app.ctx)
	if err != nil {
		return nil
	}
	if largest, err := l.largestGrowth(b); err != nil || status.Bytes+largest <= limit {
		return nil
	}
	if l.dryRun && !l.app.onServer() {
		if status.Bytes, err = backend.UnexpiredBytes(l.app.ctx, b); err != nil {
			return nil
		}
	}
	r := &rehearsal{
		bucket: b, limit: limit, start: status.Bytes, peak: status.Bytes, isAtomic: !l.app.onServer(),
		freeing: map[uint64]bool{}, spare: math.MaxInt64,
	}
	dryRun := l.dryRun
	l.dryRun = false
	l.rehearsal = r
	err = apply(b)
	l.rehearsal = nil
	l.dryRun = dryRun
	l.loadOutcome = loadOutcome{}
	if err != nil {
		return nil
	}
	return r
}

// largestGrowth returns what the load adds to a bucket if it trims no revision.
func (l *loader) largestGrowth(b backend.Bucket) (int64, error) {
	overhead, err := backend.SizeOf(b, l.writeOf(load.Pair{}))
	if err != nil {
		return 0, err
	}
	if l.Revisions { // conditions and headers
		overhead += refill.Overhead
	}
	growth := l.bytes + int64(l.keys)*overhead
	if !l.deleteOthers || !backend.MarkersNeedSpace(b) {
		return growth, nil
	}
	marker, err := backend.SizeOf(b, backend.Write{Method: backend.Delete, Revision: math.MaxUint64})
	if err != nil {
		return 0, err
	}
	for key, err := range l.missingKeys(b) {
		if err != nil {
			return 0, err
		}
		growth += marker + int64(len(key))
	}
	return growth, nil
}

// A writer is a bucket or a rehearsal.
type writer interface {
	Write(ctx context.Context, w backend.Write) (uint64, error)
	WriteAll(ctx context.Context, writes []backend.Write) (int, error)
}

func (l *loader) writerTo(b backend.Bucket) writer {
	if l.rehearsal != nil {
		return l.rehearsal
	}
	return b
}

// A rehearsal computes how writes to distinct keys would change the size of a bucket.
type rehearsal struct {
	bucket       backend.Bucket
	limit, start int64
	isAtomic     bool // the limit applies to the result of a batch, and not to each write
	failure      atomic.Pointer[error]

	mu        sync.Mutex
	peak      int64           // an upper bound of the size so far, in the order of the file
	overflows bool            // in that order, a write may be rejected
	freeing   map[uint64]bool // the keys whose writes free space, by their hashes
	growth    int64           // of all writes, except markers that the limit does not apply to
	spare     int64           // the least Footprint.Spare of a write that needs space
}

// needed returns the lowest limit with which the writes succeed, if those that free space come
// first.
func (r *rehearsal) needed() int64 {
	if r.spare == math.MaxInt64 { // no write needs space
		return 0
	}
	return r.start + r.growth + r.spare
}

// Write implements writer. Concurrent writes have no order, so none can rely on what another frees.
func (r *rehearsal) Write(ctx context.Context, w backend.Write) (uint64, error) {
	if err := r.failure.Load(); err != nil { // each further request could take a timeout
		return 0, *err
	}
	f, err := backend.FootprintOf(ctx, r.bucket, w)
	if err != nil {
		r.failure.Store(&err)
		return 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record(w.Key, f)
	r.peak += max(f.Growth, 0)
	r.overflows = r.overflows || f.NeedsSpace && r.peak+f.Spare > r.limit
	return 0, nil
}

// WriteAll implements writer.
func (r *rehearsal) WriteAll(ctx context.Context, writes []backend.Write) (int, error) {
	if !r.isAtomic {
		errs := make([]error, len(writes))
		inParallel(len(writes), func(i int) { _, errs[i] = r.Write(ctx, writes[i]) })
		return len(writes), cmp.Or(errs...)
	}
	before := r.peak
	needsSpace := false
	for _, w := range writes {
		f, err := backend.FootprintOf(ctx, r.bucket, w)
		if err != nil {
			return 0, err
		}
		r.record(w.Key, f)
		r.peak += f.Growth
		needsSpace = needsSpace || f.NeedsSpace
	}
	r.overflows = r.overflows || needsSpace && r.peak > max(r.limit, before)
	return len(writes), nil
}

func (r *rehearsal) record(key string, f backend.Footprint) {
	switch {
	case f.Growth < 0:
		r.freeing[hashKey(key)] = true
		r.growth += f.Growth
	case f.NeedsSpace:
		r.growth += f.Growth
		r.spare = min(r.spare, f.Spare)
	}
}
