package main

import (
	"context"
	"errors"
	"time"

	"github.com/revkv/kv"
)

// errLost is the error of a leader whose lease has expired. Another one may lead already.
var errLost = errors.New("the lease is lost")

// newBucket returns a bucket for leases. An expired lease leaves a marker, which wakes waiting
// candidates.
func newBucket(ctx context.Context, db *kv.DB) (*kv.Bucket, error) {
	return db.CreateBucket(ctx, kv.Config{Bucket: "leases", LimitMarkerTTL: time.Minute})
}

// A lease is a key that expires unless its holder renews it. It must not be used concurrently.
type lease struct {
	bucket   *kv.Bucket
	key      string
	holder   string
	ttl      time.Duration
	revision uint64 // of the last write of the holder

	// fence is the first revision of the lease. A later lease of the same key has a greater one, so
	// receivers of orders can reject those of an old leader.
	fence uint64
}

// acquire takes the lease as soon as it is free. Only one of several candidates gets it.
func acquire(ctx context.Context, b *kv.Bucket, key, holder string, ttl time.Duration) (*lease, error) {
	for {
		revision, err := b.Create(ctx, key, []byte(holder), kv.KeyTTL(ttl))
		if err == nil {
			return &lease{bucket: b, key: key, holder: holder, ttl: ttl, revision: revision, fence: revision}, nil
		}
		if !errors.Is(err, kv.ErrKeyExists) {
			return nil, err
		}
		if err := free(ctx, b, key); err != nil {
			return nil, err
		}
	}
}

// free waits until the key has no value.
func free(ctx context.Context, b *kv.Bucket, key string) error {
	w, err := b.Watch(ctx, key)
	if err != nil {
		return err
	}
	defer w.Stop()
	held := false
	for event, err := range w.Events(ctx) {
		if err != nil {
			return err
		}
		if !event.CaughtUp {
			held = event.Operation == kv.Put
		}
		if !held { // the key has a marker or does not exist
			return nil
		}
	}
	return nil
}

// renew extends the lease by its TTL from now on. If another write has changed the key, the lease
// is lost.
func (l *lease) renew(ctx context.Context) error {
	revision, err := l.bucket.Update(ctx, l.key, []byte(l.holder), l.revision, kv.KeyTTL(l.ttl))
	if errors.Is(err, kv.ErrRevisionMismatch) {
		return errLost
	}
	if err != nil {
		return err
	}
	l.revision = revision
	return nil
}

// release ends the lease early. It does not affect a later holder.
func (l *lease) release(ctx context.Context) error {
	_, err := l.bucket.Delete(ctx, l.key, kv.LastRevision(l.revision))
	if errors.Is(err, kv.ErrRevisionMismatch) {
		return errLost
	}
	return err
}
