package repository

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/revkv/kv/store"
)

// A bucketFilter selects the parts of trailers that concern one bucket.
//
// A trailer has the names under which buckets are stored, and that of a replaced replica has a
// random suffix: see catalog.ReplacementName. But "shop-TRANSACTIONS" can also be a bucket of its
// own. Only a manifest tells, and a trailer has it only if it has changed.
type bucketFilter struct {
	bucket      string
	replacement *regexp.Regexp
	owners      map[string]string // the buckets of the names that match replacement
}

func newBucketFilter(bucket string) *bucketFilter {
	prefix := regexp.QuoteMeta(fmt.Sprintf("%.200s", bucket))
	return &bucketFilter{
		bucket:      bucket,
		replacement: regexp.MustCompile(`^` + prefix + `-[A-Z2-7]{12}$`),
		owners:      map[string]string{},
	}
}

// read returns the trailer of a point, without the other buckets.
func (f *bucketFilter) read(ctx context.Context, at timelinePoint) (*pointFile, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	p, err := at.chain.read(at.entry)
	if err != nil {
		return nil, err
	}
	names := slices.Clone(p.deleted)
	for _, c := range p.changes {
		names = append(names, c.bucket)
	}
	for _, s := range p.stale {
		names = append(names, s.Bucket)
	}
	for _, name := range names {
		if f.owners[name] != "" || !f.replacement.MatchString(name) {
			continue
		}
		if f.owners[name], err = f.findOwner(ctx, at.chain, name); err != nil {
			return nil, err
		}
	}
	p.deleted = slices.DeleteFunc(p.deleted, f.isOther)
	p.changes = slices.DeleteFunc(p.changes, func(c change) bool { return f.isOther(c.bucket) })
	p.stale = slices.DeleteFunc(p.stale, func(s Stale) bool { return f.isOther(s.Bucket) })
	return p, nil
}

func (f *bucketFilter) isOther(name string) bool {
	return name != f.bucket && f.owners[name] != f.bucket
}

// findOwner returns the bucket that a chain stores under a name. The full copy usually has the
// manifest. If no readable point has it, the name counts as that of a replacement.
func (f *bucketFilter) findOwner(ctx context.Context, l *listing, name string) (string, error) {
	for _, e := range l.points {
		if err := ctx.Err(); err != nil {
			return "", err
		}
		p, err := l.read(e)
		if errors.Is(err, store.ErrCorrupt) {
			continue
		}
		if err != nil {
			return "", err
		}
		for _, c := range p.changes {
			if c.bucket == name && c.manifest != nil {
				return replicaOf(name, c.manifest).Bucket, nil
			}
		}
	}
	return f.bucket, nil
}
