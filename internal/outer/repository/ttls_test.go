package repository

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func shopWithTTL(ttl time.Duration) bucketEntry {
	return bucketEntry{Bucket: "shop", Created: 1, TTL: ttl}
}

// The bucket has a TTL of an hour at time 1, and of a minute at the write at time 5.
func TestOnlyLaterTTLsOfItsBucketExtendThatOfAWrite(t *testing.T) {
	longer := withBucket("shop", shopWithTTL(time.Hour))
	for name, c := range map[string]struct {
		draw func(s *repoSketch)
		want time.Duration
	}{
		"no later manifest": {func(s *repoSketch) { s.next(6, withWrites("shop", putOf(2, "a"))) }, time.Minute},
		"at the same time":  {func(s *repoSketch) { s.next(5, longer) }, time.Hour},
		"while the clock catches up": {func(s *repoSketch) {
			s.next(2, longer)
			s.next(6, longer)
		}, time.Hour},
		"after another bucket with that TTL": {func(s *repoSketch) {
			s.next(6, withBucket(replacementOfShop, bucketEntry{Bucket: "shop", Created: 2, TTL: time.Hour, Importing: true}))
			s.next(7, longer)
		}, time.Hour},
		"another bucket of the same age": {func(s *repoSketch) {
			s.next(6, withBucket("other", bucketEntry{Bucket: "other", Created: 1}))
		}, time.Minute},
		"an invalid configuration": {func(s *repoSketch) {
			s.next(6, withBucket("shop", map[string]any{"bucket": "shop", "created": 1, "ttl": "invalid"}))
		}, time.Minute},
	} {
		s := newSketch(t)
		s.full(1, longer)
		s.next(5, withBucket("shop", shopWithTTL(time.Minute), putOf(1, "a")))
		c.draw(s)
		ttls := map[uint64]time.Duration{}
		_, err := listWrites(t.Context(), s.disk, repoDir, nil, Query{Bucket: "shop", Wants: anyKey}, func(w *Write) error {
			ttls[w.Revision] = w.TTL
			return nil
		})
		require.NoError(t, err)
		assert.Equal(t, c.want, ttls[1], name)
	}
}

func TestTTLsAreReadOnceAndOnlyForWritesThatExpire(t *testing.T) {
	for name, c := range map[string]struct {
		ttl    time.Duration
		wants  func(string) bool
		passes int
	}{
		"no TTL":          {0, anyKey, 1},
		"no selected key": {time.Hour, noKey, 1},
		"a TTL":           {time.Hour, anyKey, 2},
	} {
		s := newSketch(t)
		s.full(1, withBucket("shop", shopWithTTL(c.ttl), putOf(1, "a")))
		s.next(2, withWrites("shop", putOf(2, "a")))
		opened := s.count(crashfs.Open, func() { s.writes(Query{Wants: c.wants}) })
		assert.Equal(t, 1+(1+c.passes)*len(s.paths), opened, name) // the listing opens the full copy, and a pass finds marks
	}
}
