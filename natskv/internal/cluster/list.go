package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// ofBuckets selects the streams that accept writes of keys, which mirrors do not.
var ofBuckets = streamcfg.SubjectOf("*", ">")

// bucketOf returns the name of the bucket that a stream holds.
func bucketOf(stream string) (name string, ok bool) {
	name, ok = strings.CutPrefix(stream, streamcfg.StreamPrefix)
	return name, ok && streamcfg.ValidName(name)
}

func (r *remote) Names(ctx context.Context) ([]string, error) {
	names, err := retry(ctx, r, "STREAM.NAMES", func(ctx context.Context) (names []string, err error) {
		list := r.js.StreamNames(ctx, jetstream.WithStreamListSubject(ofBuckets))
		for stream := range list.Name() {
			if name, ok := bucketOf(stream); ok {
				names = append(names, name)
			}
		}
		return names, list.Err()
	})
	if err != nil {
		return nil, listError(err)
	}
	slices.Sort(names)
	return names, nil
}

func (r *remote) Configs(ctx context.Context) (configs []kv.Config, err error) {
	streams, err := r.streams(ctx)
	if err != nil {
		return nil, listError(err)
	}
	for _, name := range slices.Sorted(maps.Keys(streams)) {
		if cfg, err := configOf(&streams[name].Config); err == nil {
			configs = append(configs, cfg)
		}
	}
	return configs, nil
}

// A streamPage is a response to STREAM.LIST. The client's ListStreams ignores Missing.
type streamPage struct {
	Total, Limit int
	Streams      []*jetstream.StreamInfo
	Missing      []string // these have no leader, or it has not responded in time
}

// streams returns the streams of all buckets by name. It waits for those that have no leader.
func (r *remote) streams(ctx context.Context) (map[string]*jetstream.StreamInfo, error) {
	streams := map[string]*jetstream.StreamInfo{}
	for offset := 0; ; {
		page, err := callAPI[streamPage](ctx, r, "STREAM.LIST", map[string]any{"subject": ofBuckets, "offset": offset})
		if err != nil {
			return nil, err
		}
		for _, info := range page.Streams {
			streams[info.Config.Name] = info
		}
		if err := r.addMissing(ctx, streams, page.Missing); err != nil {
			return nil, err
		}
		offset += page.Limit
		if offset >= page.Total || page.Limit <= 0 {
			return streams, nil
		}
	}
}

func (r *remote) addMissing(ctx context.Context, streams map[string]*jetstream.StreamInfo, missing []string) error {
	for _, stream := range missing {
		name, ok := bucketOf(stream)
		if !ok || streams[stream] != nil {
			continue
		}
		info, err := r.info(ctx, name)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		streams[stream] = info
	}
	return nil
}

func listError(err error) error {
	if isInterruption(err) {
		return err
	}
	return fmt.Errorf("kv: list buckets: %w", err)
}
