package replica

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/natsgo"
	"github.com/revkv/kv/store"
)

// ErrNeedsClient means that a listing is left to the bucket's own method.
var ErrNeedsClient = errors.New("the bucket is a wrapper, or the arguments are not plain patterns")

var errOverlap = &jetstream.APIError{ErrorCode: jetstream.JSErrCodeOverlappingFilterSubjects}

// ListKeys returns the keys on the server that have a value and match one of the patterns, in ascending
// order. Unlike the listings of the client, it omits none while the server trims a history.
func ListKeys(ctx context.Context, b jetstream.KeyValue, patterns []string, opts []jetstream.WatchOpt) ([]string, error) {
	handle := natsgo.HandleOf(b)
	if handle == nil || len(opts) > 0 || slices.ContainsFunc(patterns, isInvalid) {
		return nil, ErrNeedsClient
	}
	stream := StreamOf(handle.JetStream, handle.Stream, handle.ReadPrefix)
	keys := map[string]bool{}
	for m, err := range stream.List(ctx, onserver.Query{Pattern: patterns[0], Others: patterns[1:], MetaOnly: true}) {
		if errors.Is(err, errOverlap) {
			return nil, ErrNeedsClient // for its error
		}
		if err != nil {
			return nil, ClientError(err)
		}
		key := strings.TrimPrefix(m.Subject, stream.Prefix)
		delete(keys, key)
		if m.Header.Operation() == store.Put {
			keys[key] = true
		}
	}
	return slices.Sorted(maps.Keys(keys)), nil
}

func isInvalid(pattern string) bool {
	_, reason := subject.Parse(pattern)
	return reason != ""
}
