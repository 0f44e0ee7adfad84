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
)

// A streamPage is a response to STREAM.LIST. The client's listings ignore Missing.
type streamPage struct {
	Error        *jetstream.APIError
	Total, Limit int
	Streams      []*jetstream.StreamInfo

	// These have no leader, or it has not responded in time. If all servers of a stream are offline,
	// it is also in Streams, with an empty state.
	Missing []string
}

// Buckets implements [Backend].
func (s *Server) Buckets(ctx context.Context) ([]kv.Status, error) {
	statuses, _, err := s.List(ctx)
	return statuses, err
}

// List is like Buckets, and also names the buckets whose status the server cannot report.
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
		name, isBucket := strings.CutPrefix(stream, streamPrefix)
		if _, isListed := databases[name]; isBucket && !isListed {
			unavailable = append(unavailable, name)
		}
	}
	slices.SortFunc(statuses, func(a, b kv.Status) int { return strings.Compare(a.Config.Bucket, b.Config.Bucket) })
	slices.Sort(unavailable)
	return statuses, unavailable, s.pruneReplicas(databases)
}

// streams lists the streams that accept writes of keys.
func (s *Server) streams(ctx context.Context) (streams []*jetstream.StreamInfo, missing []string, err error) {
	for offset := 0; ; {
		page, err := s.requestPage(ctx, offset)
		if err != nil {
			return nil, nil, err
		}
		for _, info := range page.Streams {
			if !slices.Contains(page.Missing, info.Config.Name) {
				streams = append(streams, info)
			}
		}
		missing = append(missing, page.Missing...)
		offset += page.Limit
		if offset >= page.Total || page.Limit <= 0 {
			return streams, missing, nil
		}
	}
}

func (s *Server) requestPage(ctx context.Context, offset int) (page streamPage, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	subject := cmp.Or(s.apiPrefix, jetstream.DefaultAPIPrefix) + "STREAM.LIST"
	reply, err := s.conn.RequestWithContext(ctx, subject, fmt.Appendf(nil, `{"subject": "$KV.*.>", "offset": %d}`, offset))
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
