// Package expiry finds the values of a backup that have expired, which the engine hides. It works on
// the store below the engine, and changes no file.
package expiry

import (
	"context"
	"fmt"
	"time"

	"github.com/revkv/kv/internal/database/catalog"
	repo "github.com/revkv/kv/internal/outer/repository"
	"github.com/revkv/kv/store"
)

// Earliest has the earliest times of some records. It spares [CountIn] a pass over buckets in which
// nothing can have expired. The zero value has no records.
type Earliest struct {
	record store.Record // is created first, and has the first deadline
}

// Add adds a record.
func (e *Earliest) Add(r *store.Record) {
	if e.record.Operation == 0 || r.Created < e.record.Created {
		e.record.Operation = store.Put
		e.record.Created = r.Created
	}
	if r.Deadline != 0 && (e.record.Deadline == 0 || r.Deadline < e.record.Deadline) {
		e.record.Deadline = r.Deadline
	}
}

// A Count is the number of expired values in a bucket.
type Count struct {
	Bucket string
	Values int
}

// A Selector reports whether to count a record. It gets the records of a bucket in order.
type Selector func(key string, isExpired bool) bool

// CountIn counts the records that f selects. It omits buckets without expired values, or without
// any such record. An empty name selects all buckets. all must have seen their records.
func CountIn(ctx context.Context, backend store.Backend, bucket string, f Selector, all *Earliest) (counts []Count, err error) {
	stored, err := backend.Buckets()
	if err != nil {
		return nil, err
	}
	for _, b := range stored {
		var entry catalogEntry
		if err := catalog.Decode(b.Config, &entry); err != nil {
			return nil, fmt.Errorf("bucket %s: %w", b.Name, err)
		}
		if entry.Importing || bucket != "" && entry.Bucket != bucket || !repo.IsExpiredValue(&all.record, entry.TTL) {
			continue
		}
		n, err := count(ctx, backend, b.Name, &entry, f)
		if err != nil {
			return nil, err
		}
		if n > 0 {
			counts = append(counts, Count{entry.Bucket, n})
		}
	}
	return counts, nil
}

type catalogEntry struct {
	Bucket string        `json:"bucket"`
	TTL    time.Duration `json:"ttl"`
	catalog.Meta
}

func count(ctx context.Context, backend store.Backend, name string, entry *catalogEntry, f Selector) (n int, err error) {
	log, err := backend.Open(name)
	if err != nil {
		return 0, err
	}
	defer log.Close() // it is only read
	var r store.Replayed
	for r, err = range log.Records() {
		if err != nil {
			return 0, err
		}
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		if f(r.Key, repo.IsExpiredValue(&r.Record, entry.TTL)) {
			n++
		}
	}
	return n, nil
}
