package backend

import (
	"context"
	"math"
	"sync"
)

// A room paces the writes to a replicated bucket with a size limit. Its leader counts each write in
// flight in full, even one that frees space. So it rejects concurrent writes that would fit one after
// the other.
type room struct {
	bucket   *Remote
	inFlight sync.WaitGroup

	mu   sync.Mutex // is held while a write waits, so that smaller ones do not take its room
	free int64      // a lower bound
}

// PaceWrites implements [Bucket].
func (b *Remote) PaceWrites() {
	if b.Place().IsReplicated() {
		b.room = &room{bucket: b}
	}
}

// enter precedes a write. Unless it returns an error, leave must follow that.
func (r *room) enter(ctx context.Context, w Write) error {
	size, err := r.bucket.SizeOf(w)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if size > r.free {
		r.inFlight.Wait() // those writes have the same context
		r.free = r.freeBytes(ctx)
	}
	r.free -= size
	r.inFlight.Add(1)
	return nil
}

func (r *room) leave() { r.inFlight.Done() }

// freeBytes asks the server. After an error it ends the pacing, because the writes may still succeed.
func (r *room) freeBytes(ctx context.Context) int64 {
	status, err := r.bucket.Status(ctx)
	if err != nil || status.Config.MaxBytes <= 0 {
		return math.MaxInt64
	}
	return status.Config.MaxBytes - status.Bytes
}
