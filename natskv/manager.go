package natskv

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// New returns the buckets of a database as a manager of the NATS client. Only the database needs
// closing.
func New(db *kv.DB) jetstream.KeyValueManager { return &manager{db: db} }

// A manager is a jetstream.KeyValueManager.
type manager struct {
	db *kv.DB
	mu sync.Mutex // held by update, from reading the old configuration to replacing it
}

func (m *manager) KeyValue(ctx context.Context, name string) (jetstream.KeyValue, error) {
	if err := checkCall(ctx, name); err != nil {
		return nil, err
	}
	b, err := m.db.Bucket(ctx, name)
	if err != nil {
		return nil, clientError(err, jetstream.ErrBucketNotFound)
	}
	return newBucket(m.db, b), nil
}

func (m *manager) CreateKeyValue(ctx context.Context, cfg jetstream.KeyValueConfig) (jetstream.KeyValue, error) {
	return m.request(ctx, &cfg, m.add)
}

func (m *manager) UpdateKeyValue(ctx context.Context, cfg jetstream.KeyValueConfig) (jetstream.KeyValue, error) {
	return m.request(ctx, &cfg, m.update)
}

func (m *manager) CreateOrUpdateKeyValue(ctx context.Context, cfg jetstream.KeyValueConfig) (jetstream.KeyValue, error) {
	b, err := m.UpdateKeyValue(ctx, cfg)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		return m.CreateKeyValue(ctx, cfg)
	}
	return b, err
}

func (m *manager) DeleteKeyValue(ctx context.Context, name string) error {
	if err := checkCall(ctx, name); err != nil {
		return err
	}
	missing := errors.Join(fmt.Errorf("%w: %s", jetstream.ErrBucketNotFound, name), jetstream.ErrStreamNotFound)
	return clientError(m.db.DeleteBucket(ctx, name), missing)
}

// A configurer is add or update, which do the work of a server.
type configurer func(context.Context, *jetstream.KeyValueConfig, streamSettings) (*kv.Bucket, error)

// request makes the checks of the client, and then calls serve.
func (m *manager) request(ctx context.Context, cfg *jetstream.KeyValueConfig, serve configurer) (jetstream.KeyValue, error) {
	if err := checkCall(ctx, cfg.Bucket); err != nil {
		return nil, err
	}
	if _, err := m.db.Bucket(ctx, cfg.Bucket); errors.Is(err, kv.ErrClosed) {
		return nil, nats.ErrConnectionClosed
	}
	if cfg.History > jetstream.KeyValueMaxHistory {
		return nil, jetstream.ErrHistoryTooLarge
	}
	if _, err := json.Marshal(cfg.Storage); err != nil {
		return nil, err
	}
	b, err := serve(ctx, cfg, streamSettings{})
	if err != nil {
		return nil, err
	}
	return newBucket(m.db, b), nil
}

// add creates a bucket, or returns an existing one with the same configuration.
func (m *manager) add(ctx context.Context, cfg *jetstream.KeyValueConfig, set streamSettings) (*kv.Bucket, error) {
	if err := cmp.Or(checkSpace(cfg), checkStored(cfg)); err != nil {
		return nil, err
	}
	var have kv.Config
	if b, err := m.db.Bucket(ctx, cfg.Bucket); err == nil {
		have = b.Config()
	}
	b, err := m.db.CreateBucket(ctx, engineConfig(have, cfg, set))
	if errors.Is(err, kv.ErrBucketExists) {
		return nil, errors.Join(fmt.Errorf("%w: %s", jetstream.ErrBucketExists, cfg.Bucket), jetstream.ErrStreamNameAlreadyInUse)
	}
	if err != nil {
		return nil, clientError(err, nil)
	}
	databaseOf(m.db).republish(b)
	return b, nil
}

// update replaces the configuration of a bucket.
func (m *manager) update(ctx context.Context, cfg *jetstream.KeyValueConfig, set streamSettings) (*kv.Bucket, error) {
	if err := checkConfig(cfg, metadataSize(sentMetadata(cfg.Metadata))); err != nil { // a server checks before and after it adds metadata
		return nil, err
	}
	missing := fmt.Errorf("%w: %s", jetstream.ErrBucketNotFound, cfg.Bucket)
	m.mu.Lock()
	defer m.mu.Unlock()
	b, err := m.db.Bucket(ctx, cfg.Bucket)
	if err != nil {
		return nil, clientError(err, missing)
	}
	have := b.Config()
	if err := cmp.Or(checkStored(cfg), checkChange(&have, cfg, set)); err != nil {
		return nil, err
	}
	if b, err = m.db.UpdateBucket(ctx, engineConfig(have, cfg, set)); err != nil {
		return nil, clientError(err, missing)
	}
	databaseOf(m.db).republish(b)
	return b, nil
}

// checkCall returns the error of a call that the client would not send.
func checkCall(ctx context.Context, bucket string) error {
	if !validName(bucket) {
		return jetstream.ErrInvalidBucketName
	}
	return ctx.Err()
}

// validName reports whether the client accepts the name of a bucket. Unlike the engine, it accepts any length.
func validName(name string) bool {
	return name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") == ""
}
