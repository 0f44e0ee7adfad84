package backend

import (
	"context"
	"math"
	"sync"

	"github.com/revkv/kv"
)

// A room paces the writes to a replicated bucket with a size limit. Its leader counts each write in
// flight in full, even one that frees space. So it can reject writes that fit one after the other,
// and a bucket that is full stays so.
type room struct {
	bucket  *Remote
	reserve int64 // bytes that stay free

	mu       sync.Mutex
	idle     *sync.Cond // no write is in flight
	inFlight int
	free     int64 // a lower bound
	isExact  bool  // no write has begun since free was requested
}

// PaceWrites makes later writes to a replicated bucket wait until those in flight leave room for
// them. A write that would take some of a reserve then fails with kv.ErrBucketFull. No write may be
// in progress. Other buckets are unaffected.
func PaceWrites(b Bucket, reserve int64) {
	if !IsReplicated(b) {
		return
	}
	r := &room{bucket: onNATS(b), reserve: reserve}
	r.idle = sync.NewCond(&r.mu)
	r.bucket.room = r
}

// enter precedes a write. Unless it returns an error, leave must follow that.
func (r *room) enter(ctx context.Context, w Write) error {
	size, err := SizeOf(r.bucket, w)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for size+r.reserve > r.free && !r.isExact {
		if r.inFlight > 0 {
			r.idle.Wait()
			continue
		}
		r.refresh(ctx)
	}
	if size+r.reserve > r.free && r.reserve > 0 { // without a reserve, the server decides
		return &kv.BucketError{Op: string(w.Method), Bucket: r.bucket.Name(), Err: kv.ErrBucketFull}
	}
	r.free -= size
	r.isExact = false
	r.inFlight++
	return nil
}

// refresh sets r.free. Pacing ends if the limit is gone, or the server does not respond.
func (r *room) refresh(ctx context.Context) {
	r.free = math.MaxInt64
	r.isExact = true
	if status, err := r.bucket.Status(ctx); err == nil && status.Config.MaxBytes > 0 {
		r.free = status.Config.MaxBytes - status.Bytes
	}
}

func (r *room) leave() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inFlight--
	if r.inFlight == 0 {
		r.idle.Broadcast()
	}
}
