package expiry

import (
	"encoding/json"
	"fmt"
	"iter"

	"github.com/revkv/kv/internal/database/catalog"
	"github.com/revkv/kv/store"
)

// Ignoring returns a view of a read-only file store in which nothing expires, for kv.OpenBackend.
// The database is only for reading, but it does not know that, so the view discards its changes of
// the catalog.
func Ignoring(backend store.Backend) store.Backend { return timelessBackend{backend} }

type timelessBackend struct{ store.Backend }

func (timelessBackend) Configure(string, []byte) error { return nil }
func (timelessBackend) Delete(string) error            { return nil } // an unfinished import

func (t timelessBackend) Buckets() ([]store.Bucket, error) {
	stored, err := t.Backend.Buckets()
	if err != nil {
		return nil, err
	}
	buckets := make([]store.Bucket, len(stored))
	for i, b := range stored {
		config, err := withoutTTL(b.Config)
		if err != nil {
			return nil, fmt.Errorf("bucket %s: %w", b.Name, err)
		}
		buckets[i] = store.Bucket{Name: b.Name, Config: config}
	}
	return buckets, nil
}

// withoutTTL edits an entry of the catalog.
func withoutTTL(entry []byte) ([]byte, error) {
	var fields map[string]json.RawMessage
	if err := catalog.Decode(entry, &fields); err != nil {
		return nil, err
	}
	delete(fields, "ttl")
	return json.Marshal(fields)
}

// A fileLog has what the engine needs to read a log of the file store.
type fileLog interface {
	store.ValueReader
	store.ExtendedLog
}

func (t timelessBackend) Open(name string) (store.Log, error) {
	log, err := t.Backend.Open(name)
	if err != nil {
		return nil, err
	}
	return timelessLog{log.(fileLog)}, nil
}

type timelessLog struct{ fileLog }

func (t timelessLog) Records() iter.Seq2[store.Replayed, error] {
	return func(yield func(store.Replayed, error) bool) {
		for r, err := range t.fileLog.Records() {
			r.Deadline = 0
			if !yield(r, err) {
				return
			}
		}
	}
}
