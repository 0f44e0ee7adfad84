package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"sync"
	"weak"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/semaphore"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// An Admin creates and updates buckets with the validation of nats-server.
type Admin struct {
	db       *kv.DB
	updating *semaphore.Weighted // held from reading the old configuration to replacing it
}

// NewAdmin returns an Admin for a database.
func NewAdmin(db *kv.DB) *Admin { return &Admin{db: db, updating: semaphore.NewWeighted(1)} }

// A Configurer is [Admin.Add] or [Admin.Update].
type Configurer func(context.Context, *jetstream.KeyValueConfig, streamcfg.Settings) (*kv.Bucket, error)

// Add creates a bucket, or returns an existing one with the same configuration.
func (m *Admin) Add(ctx context.Context, cfg *jetstream.KeyValueConfig, set streamcfg.Settings) (*kv.Bucket, error) {
	if err := streamcfg.CheckSpace(cfg); err != nil {
		return nil, err
	}
	if err := streamcfg.CheckStored(cfg, acceptsReplicas(m.db)); err != nil {
		return nil, err
	}
	var current kv.Config // supplies the fields that only package kv can set
	if b, err := m.db.Bucket(ctx, cfg.Bucket); err == nil {
		current = b.Config()
	}
	wanted := streamcfg.EngineConfig(current, cfg, set)
	equivalent, isRecorded := streamcfg.KeepRecorded(wanted, &current)
	b, err := m.db.CreateBucket(ctx, equivalent)
	if errors.Is(err, kv.ErrBucketExists) {
		exists := fmt.Errorf("%w: %s", jetstream.ErrBucketExists, cfg.Bucket)
		return nil, errors.Join(exists, jetstream.ErrStreamNameAlreadyInUse)
	}
	if err != nil {
		return nil, jserr.ForClient(err, nil)
	}
	if isRecorded {
		m.activate(ctx, b, current, wanted)
	}
	RepublishBucket(m.db, b)
	return b, nil
}

// activate gives effect to the settings that a bucket has only recorded, unless its configuration
// has changed since it was read. The bucket works without them, so a failure is not an error.
func (m *Admin) activate(ctx context.Context, b *kv.Bucket, read, wanted kv.Config) {
	if err := m.updating.Acquire(ctx, 1); err != nil {
		return
	}
	defer m.updating.Release(1)
	if reflect.DeepEqual(b.Config(), read) {
		_, _ = m.db.UpdateBucket(ctx, inside.Replacement(wanted)) // fails for a replica, or on a full disk
	}
}

// Update replaces the configuration of a bucket.
func (m *Admin) Update(ctx context.Context, cfg *jetstream.KeyValueConfig, set streamcfg.Settings) (*kv.Bucket, error) {
	// nats-server validates an update both before and after it adds its own metadata.
	sentSize := streamcfg.MetadataSize(streamcfg.SentMetadata(cfg.Metadata))
	if err := streamcfg.CheckConfig(cfg, sentSize); err != nil {
		return nil, err
	}
	if err := m.updating.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer m.updating.Release(1)

	missing := fmt.Errorf("%w: %s", jetstream.ErrBucketNotFound, cfg.Bucket)
	b, err := m.db.Bucket(ctx, cfg.Bucket)
	if err != nil {
		return nil, jserr.ForClient(err, missing)
	}
	current := b.Config()
	if err := streamcfg.CheckStored(cfg, acceptsReplicas(m.db)); err != nil {
		return nil, err
	}
	if err := streamcfg.CheckChange(&current, cfg, set); err != nil {
		return nil, err
	}
	b, err = m.db.UpdateBucket(ctx, inside.Replacement(streamcfg.EngineConfig(current, cfg, set)))
	if err != nil {
		return nil, jserr.ForClient(err, missing)
	}
	RepublishBucket(m.db, b)
	return b, nil
}

// replicated is the set of databases that accept more than one replica. It is separate from type
// database, which is garbage as soon as no server uses it.
var replicated = struct {
	mu  sync.Mutex
	dbs map[weak.Pointer[kv.DB]]bool
}{dbs: map[weak.Pointer[kv.DB]]bool{}}

// AcceptReplicas makes all admins and servers of a database accept more than one replica.
func AcceptReplicas(db *kv.DB) {
	replicated.mu.Lock()
	defer replicated.mu.Unlock()
	maps.DeleteFunc(replicated.dbs, func(p weak.Pointer[kv.DB], _ bool) bool { return p.Value() == nil })
	replicated.dbs[weak.Make(db)] = true
}

func acceptsReplicas(db *kv.DB) bool {
	replicated.mu.Lock()
	defer replicated.mu.Unlock()
	return replicated.dbs[weak.Make(db)]
}
