package cluster

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
)

// reconfigure gives a stream the configuration of its bucket.
//
// Reads of the past must know that a missing revision may have been evicted, even after Evict has
// been turned off. So an update that stops evictions records in the stream's metadata up to which
// revision they went. That revision is known only after the update, because writes continue until
// then. The update therefore records [onserver.Unsettled], which means any revision, and a second
// update replaces it with the stream's last revision.
func (r *remote) reconfigure(ctx context.Context, op, name string, change func(old kv.Config) (kv.Config, error)) error {
	var metadata map[string]string
	err := r.edit(ctx, op, name, func(s *jetstream.StreamConfig) error {
		cfg, err := changedConfig(op, s, change)
		if err != nil {
			return err
		}
		old := onserver.TraitsOf(s)
		configure(s, cfg)
		metadata = onserver.TraitsOf(s).MetadataAfter(old)
		s.Metadata = metadata
		return nil
	})
	if err != nil || onserver.DoubtsOf(metadata).Evicted != onserver.Unsettled {
		return err
	}
	if err := r.settleEvictions(ctx, op, name); err != nil {
		return outcomeUnknown(op, name, err)
	}
	return nil
}

// changedConfig applies change to the configuration of a stream, and checks the result.
func changedConfig(op string, s *jetstream.StreamConfig, change func(old kv.Config) (kv.Config, error)) (kv.Config, error) {
	old, err := configOf(s)
	if err != nil {
		return kv.Config{}, err
	}
	cfg, err := change(old)
	if err != nil {
		return kv.Config{}, err
	}
	return cfg, checkConfig(op, cfg)
}

// settleEvictions replaces [onserver.Unsettled] in a stream.
func (r *remote) settleEvictions(ctx context.Context, op, name string) error {
	info, err := r.info(ctx, name)
	if err != nil {
		return err
	}
	if onserver.DoubtsOf(info.Config.Metadata).Evicted != onserver.Unsettled { // a server of natskv keeps its own record
		return nil
	}
	return r.edit(ctx, op, name, func(s *jetstream.StreamConfig) error {
		s.Metadata = onserver.DoubtsOf(s.Metadata).Settled(info.State.FirstSeq, info.State.LastSeq).In(s.Metadata)
		return nil
	})
}
