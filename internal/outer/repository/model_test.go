package repository

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A model is the expected contents of a database. It shares no code with the engine.
type model map[string]*modelBucket

type modelBucket struct {
	depth       int
	description string
	newest      uint64
	keys        map[string][]modelEntry // the slices are never changed in place
}

type modelEntry struct {
	revision uint64
	op       kv.Operation
	value    string
	header   string
	expires  int64 // 0 for never
}

func (m model) clone() model {
	cloned := model{}
	for name, b := range m {
		copied := *b
		copied.keys = maps.Clone(b.keys)
		cloned[name] = &copied
	}
	return cloned
}

// expire applies the deadlines up to now.
func (m model) expire() model {
	now := time.Now().UnixNano()
	expired := func(e modelEntry) bool { return e.expires != 0 && e.expires <= now }
	for _, b := range m {
		for key, history := range b.keys {
			if expired(history[len(history)-1]) {
				delete(b.keys, key)
				continue
			}
			b.keys[key] = slices.DeleteFunc(slices.Clone(history), expired)
		}
	}
	return m
}

func (b *modelBucket) write(key string, e modelEntry) {
	b.newest++
	e.revision = b.newest
	history := append(slices.Clone(b.keys[key]), e)
	keep := b.depth
	if e.op == kv.Purge {
		keep = 1
	}
	b.keys[key] = history[max(0, len(history)-keep):]
}

// diff describes a difference to the expected model, or returns nil.
func (m model) diff(want model) error {
	if len(m) != len(want) {
		return fmt.Errorf("buckets %v, want %v", slices.Sorted(maps.Keys(m)), slices.Sorted(maps.Keys(want)))
	}
	for name, w := range want {
		b := m[name]
		if b == nil {
			return fmt.Errorf("bucket %s is missing", name)
		}
		if b.depth != w.depth || b.description != w.description || b.newest != w.newest {
			return fmt.Errorf("bucket %s has depth %d, description %q and revision %d, want %d, %q and %d",
				name, b.depth, b.description, b.newest, w.depth, w.description, w.newest)
		}
		for _, key := range modelKeys {
			if !slices.Equal(b.keys[key], w.keys[key]) {
				return fmt.Errorf("key %s of bucket %s is %.40v, want %.40v", key, name, b.keys[key], w.keys[key])
			}
		}
	}
	return nil
}

var modelKeys = []string{"k.0", "k.1", "k.2", "k.3", "k.4", "k.5", "k.6", "k.7"}

const modelHeader = "By"

// readModel returns the contents of the database on a disk.
func readModel(ctx context.Context, disk vfs.FS) (model, error) {
	db, err := kv.OpenReadOnly(dbDir, kv.FileSystem(disk))
	if err != nil {
		return nil, err
	}
	defer db.Close()
	names, err := db.BucketNames(ctx)
	if err != nil {
		return nil, err
	}
	m := model{}
	for _, name := range names {
		b, err := db.Bucket(ctx, name)
		if err != nil {
			return nil, err
		}
		m[name], err = readModelBucket(ctx, b)
		if err != nil {
			return nil, err
		}
	}
	return m, nil
}

func readModelBucket(ctx context.Context, b *kv.Bucket) (*modelBucket, error) {
	status, err := b.Status(ctx)
	if err != nil {
		return nil, err
	}
	read := &modelBucket{int(status.Config.History), status.Config.Description, status.Newest, map[string][]modelEntry{}}
	unread := status.Values
	for _, key := range modelKeys {
		history, err := b.History(ctx, key)
		if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
			return nil, err
		}
		for _, e := range history {
			entry := modelEntry{revision: e.Revision, op: e.Operation, value: string(e.Value)}
			if e.Headers != nil {
				entry.header = e.Headers[modelHeader][0]
			}
			if !e.Expires.IsZero() {
				entry.expires = e.Expires.UnixNano()
			}
			read.keys[key] = append(read.keys[key], entry)
		}
		unread -= len(history)
	}
	if unread != 0 {
		return nil, fmt.Errorf("bucket %s has %d revisions of other keys", b.Name(), unread)
	}
	return read, nil
}
