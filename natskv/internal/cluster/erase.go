package cluster

import (
	"context"
	"encoding/json"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/broker"
	"github.com/revkv/kv/natskv/internal/replica"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// Erase purges the stream once for each pattern.
func (b *bucket) Erase(ctx context.Context, last map[string]uint64) (n int, err error) {
	if len(last) == 0 {
		return 0, nil
	}
	if b.settings.Load().stream.DenyPurge {
		return 0, unsupported("erase in bucket", b.name, "the stream %s has the setting DenyPurge (deny_purge)", streamName(b.name))
	}
	n, err = b.purgeAll(ctx, last)
	b.remote.announce(b.name, noticeRemoved)
	b.removals.raise()
	if err != nil {
		b.replicator.Repair()
		return n, b.explain(ctx, err)
	}
	return n, b.settle(ctx, &b.removals)
}

func (b *bucket) purgeAll(ctx context.Context, last map[string]uint64) (n int, err error) {
	for pattern, revision := range last {
		if revision == 0 { // for a server, a sequence of 1 means no limit
			continue
		}
		purged, err := b.purge(ctx, pattern, revision)
		if err != nil {
			return n, err
		}
		n += purged
	}
	return n, nil
}

// purge removes the messages of a pattern up to a revision. The client's Purge discards the count.
func (b *bucket) purge(ctx context.Context, pattern string, last uint64) (purged int, err error) {
	r := b.remote
	api := "STREAM.PURGE." + streamName(b.name)
	body := broker.JSON(jetstream.StreamPurgeRequest{Subject: streamcfg.SubjectOf(b.name, pattern), Sequence: last + 1})
	return retry(ctx, r, api, func(ctx context.Context) (int, error) {
		reply, err := r.nc.RequestWithContext(ctx, replica.APIPrefix(r.js.Options())+"."+api, body)
		if err != nil {
			return 0, err
		}
		var response struct {
			Error  *jetstream.APIError
			Purged int
		}
		if err := json.Unmarshal(reply.Data, &response); err != nil {
			return 0, err
		}
		if response.Error != nil {
			return 0, response.Error
		}
		return response.Purged, nil
	})
}
