package backend

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
)

// ofBuckets selects the streams that accept writes of keys, which mirrors do not.
const ofBuckets = "$KV.*.>"

// A streamPage is a response to STREAM.LIST or STREAM.NAMES. The client's listings ignore Missing,
// and can skip a stream: see [onserver.ReadPages].
type streamPage[T any] struct {
	Error        *jetstream.APIError
	Total, Limit int
	Streams      []T

	// These have no leader, or it has not responded in time. If all servers of a stream are offline,
	// it is also in Streams, with an empty state.
	Missing []string
}

// List implements [Backend].
func (s *Server) List(ctx context.Context) (statuses []kv.Status, unavailable []string, err error) {
	streams, missing, err := s.streams(ctx)
	if err != nil {
		return nil, nil, s.explain(err)
	}
	databases := map[string]bool{}
	for _, info := range streams {
		if name, isBucket := strings.CutPrefix(info.Config.Name, streamPrefix); isBucket {
			statuses = append(statuses, statusOfStream(info))
			databases[name] = isDatabase(info.Config)
		}
	}
	for _, stream := range missing {
		if name, isBucket := strings.CutPrefix(stream, streamPrefix); isBucket {
			unavailable = append(unavailable, name)
		}
	}
	slices.SortFunc(statuses, func(a, b kv.Status) int { return strings.Compare(a.Config.Bucket, b.Config.Bucket) })
	slices.Sort(unavailable)
	return statuses, unavailable, s.pruneReplicas(databases)
}

// streams lists the streams that accept writes of keys.
func (s *Server) streams(ctx context.Context) (streams []*jetstream.StreamInfo, missing []string, err error) {
	byName := map[string]*jetstream.StreamInfo{} // nil for a missing stream
	err = onserver.ReadPages(func(offset int) (onserver.Page, error) {
		page, err := requestPage[*jetstream.StreamInfo](ctx, s, "STREAM.LIST", ofBuckets, offset)
		names := slices.Clone(page.Missing)
		for _, info := range page.Streams {
			byName[info.Config.Name] = info
			names = append(names, info.Config.Name)
		}
		for _, name := range page.Missing {
			byName[name] = nil
		}
		return onserver.Page{Names: names, Total: page.Total, Limit: page.Limit}, err
	})
	for name, info := range byName {
		if info == nil {
			missing = append(missing, name)
		} else {
			streams = append(streams, info)
		}
	}
	return streams, missing, err
}

// BucketNames implements [Backend].
func (s *Server) BucketNames(ctx context.Context) ([]string, error) {
	return s.bucketNames(ctx, ofBuckets)
}

// bucketNames lists the streams with a subject, or all for "", that are named like buckets. The
// result has their bucket names in ascending order.
func (s *Server) bucketNames(ctx context.Context, subject string) (names []string, err error) {
	err = onserver.ReadPages(func(offset int) (onserver.Page, error) {
		page, err := requestPage[string](ctx, s, "STREAM.NAMES", subject, offset)
		for _, stream := range page.Streams {
			if name, isBucket := strings.CutPrefix(stream, streamPrefix); isBucket {
				names = append(names, name)
			}
		}
		return onserver.Page{Names: page.Streams, Total: page.Total, Limit: page.Limit}, err
	})
	if err != nil {
		return nil, s.explain(err)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func requestPage[T any](ctx context.Context, s *Server, api, subject string, offset int) (page streamPage[T], err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	request := fmt.Appendf(nil, `{"subject":%q,"offset":%d}`, subject, offset)
	reply, err := s.conn.RequestWithContext(ctx, cmp.Or(s.apiPrefix, jetstream.DefaultAPIPrefix)+api, request)
	if err != nil {
		return page, err
	}
	if err := json.Unmarshal(reply.Data, &page); err != nil {
		return page, err
	}
	if page.Error != nil {
		return page, page.Error
	}
	return page, nil
}
