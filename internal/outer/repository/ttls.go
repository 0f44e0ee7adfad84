package repository

import (
	"context"
	"time"

	"github.com/revkv/kv/internal/database/catalog"
)

// A ttlHistory has the TTLs of a bucket in the points of a line. It reads them only for a bucket that
// has a TTL.
type ttlHistory struct {
	line   line
	bucket string

	periods []ttlPeriod // nil until they are read
}

// A ttlPeriod is a sequence of manifests with the same TTL.
type ttlPeriod struct {
	created int64 // of the bucket
	ttl     time.Duration
	last    int64 // the latest time of their points
}

// longestFrom returns the longest TTL that a bucket has from a point on, or 0 if it has none at some
// point. So no value passes for expired that a later point, of any branch, still shows.
func (h *ttlHistory) longestFrom(ctx context.Context, nanos int64, bucket bucketEntry) (time.Duration, error) {
	if bucket.TTL == 0 {
		return 0, nil
	}
	if h.periods == nil {
		if err := h.read(ctx); err != nil {
			return 0, err
		}
	}
	longest := bucket.TTL
	for _, p := range h.periods {
		if p.created != bucket.Created || p.last < nanos {
			continue
		}
		if p.ttl == 0 {
			return 0, nil
		}
		longest = max(longest, p.ttl)
	}
	return longest, nil
}

func (h *ttlHistory) read(ctx context.Context) error {
	h.periods = []ttlPeriod{}
	for _, c := range h.line {
		err := c.each(ctx, c.points, func(_ entry, p *pointFile, err error) error {
			if err == nil { // otherwise the listing reports it
				h.add(p)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (h *ttlHistory) add(p *pointFile) {
	for _, c := range p.changes {
		var entry bucketEntry
		if c.manifest == nil || catalog.Decode(c.manifest.Config, &entry) != nil || entry.Bucket != h.bucket {
			continue
		}
		if n := len(h.periods); n > 0 && h.periods[n-1].created == entry.Created && h.periods[n-1].ttl == entry.TTL {
			h.periods[n-1].last = max(h.periods[n-1].last, p.nanos) // times need not ascend in a fork
			continue
		}
		h.periods = append(h.periods, ttlPeriod{entry.Created, entry.TTL, p.nanos})
	}
}
