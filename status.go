package kv

import (
	"context"
	"maps"
	"time"
)

// Name returns the name of the bucket.
func (b *Bucket) Name() string { return b.name }

// Config returns the configuration of the bucket with defaults filled in. Unlike Status it is cheap
// enough to call before every write. For a deleted bucket it returns the last configuration.
func (b *Bucket) Config() Config {
	cfg := *b.cfg.Load()
	cfg.Metadata = maps.Clone(cfg.Metadata)
	return cfg
}

// A Status describes a bucket.
type Status struct {
	Config   Config // with defaults filled in; a copy
	Keys     int    // keys with a value
	Markers  int    // deleted keys with a marker that is kept
	Values   int    // kept revisions, markers included
	Bytes    int64  // keys, values and headers of all kept revisions, as limited by MaxBytes
	Oldest   uint64 // the oldest kept revision, or 0
	Newest   uint64 // the newest revision ever written, kept or not, or 0
	Watchers int    // open watchers
	DiskSize int64  // bytes of its files, or 0 in memory and on a cluster

	// Created is when the bucket was created. It is zero if the store does not know.
	Created time.Time
	// OldestCreated and NewestCreated are when the revisions Oldest and Newest were written. A
	// missing one is zero. If Newest is not kept, a restart forgets its time, and
	// NewestCreated is that of the newest kept revision.
	OldestCreated, NewestCreated time.Time
}

// Status returns the state of the bucket. Its Config can be passed to UpdateBucket and
// CreateBucket. While the disk is full, revisions that have expired can still count.
func (b *Bucket) Status(ctx context.Context) (Status, error) {
	if err := b.readyToLock(ctx); err != nil {
		return Status{}, err
	}
	for {
		cfg := b.cfg.Load()
		st := b.status()
		if err := b.engine.Err(); err != nil {
			return Status{}, err
		}
		if cfg == b.cfg.Load() { // the counts must fit the configuration
			return st, nil
		}
	}
}

func (b *Bucket) status() Status {
	counts, oldest, newest, newestCreated := b.engine.Counts()
	st := Status{
		Config:        b.Config(),
		Keys:          counts.Keys - counts.Markers,
		Markers:       counts.Markers,
		Values:        counts.Values,
		Bytes:         counts.Bytes,
		Newest:        newest,
		Watchers:      b.engine.Watchers(),
		DiskSize:      b.engine.DiskSize(),
		Created:       timeAt(b.created),
		NewestCreated: timeAt(newestCreated),
	}
	if oldest != nil {
		st.Oldest = oldest.Revision
		st.OldestCreated = timeAt(oldest.Created)
	}
	return st
}

// timeAt converts nanoseconds since 1970 to a time. It converts 0 to the zero time.
func timeAt(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}
