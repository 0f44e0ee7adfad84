package page

import (
	"context"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/place"
)

// A Source has the buckets that the page shows: those of a directory or of a server. The page reads both with the engine.
type Source interface {
	// Name returns the directory or the address, for people.
	Name() string
	// Locked returns why the page can only show, or nil.
	Locked() error
	// Buckets returns the statuses of all buckets in ascending order of name.
	Buckets(ctx context.Context) ([]kv.Status, error)
	// Bucket returns a bucket that has all writes that have returned. It accepts none itself.
	Bucket(ctx context.Context, name string) (*kv.Bucket, error)
	// IsCheap reports whether reading a bucket costs little, so that it can be read before the page shows it.
	IsCheap(st *kv.Status) bool
	// Write calls f with the buckets, which it can change.
	Write(f func(place.Place) error) error
	Close() error
}
