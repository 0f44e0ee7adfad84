package repository

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAChainWithARecentPointIsListedAfterTheClockWasSetBack(t *testing.T) {
	s := newSketch(t)
	s.full(10, withShop())
	s.next(40, withWrites("shop", putOf(1, "a")))
	s.full(20, withShop(putOf(2, "a")))
	rows, _ := s.writes(Query{Since: unix(40)})
	require.Equal(t, "a@1 a@2", rows)
	rows, _ = s.writes(Query{Since: unix(41)})
	require.Equal(t, "a@2", rows)
}

func TestAChainIsSkippedOnlyIfTheNextFullCopyContinuesItsBucket(t *testing.T) {
	same := withShop(putOf(2, "a"))
	for name, c := range map[string]struct {
		next    []content
		skipped int
	}{
		"continued":                   {[]content{same}, 1},
		"deleted":                     {nil, 0},
		"stale":                       {[]content{same, withStale(Stale{Bucket: "shop"})}, 0},
		"another bucket is stale":     {[]content{same, withStale(Stale{Bucket: "other"})}, 1},
		"a corrupt trailer":           {[]content{same, withDeleted("invalid name")}, 0},
		"a bucket without manifest":   {[]content{same, withWrites("other")}, 0},
		"an invalid configuration":    {[]content{same, withBucket("other", "invalid")}, 0},
		"a published replacement":     {[]content{same, withBucket(replacementOfShop, bucketEntry{Bucket: "shop", Created: 2})}, 0},
		"a hidden replacement":        {[]content{same, withBucket(replacementOfShop, bucketEntry{Bucket: "shop", Created: 2, Importing: true})}, 1},
		"an older bucket of the name": {[]content{same, withBucket(replacementOfShop, bucketEntry{Bucket: "shop"})}, 1},
	} {
		s := newSketch(t)
		s.full(1, withShop(putOf(1, "a")))
		s.full(2, c.next...)
		_, coverage := s.writes(Query{After: 2})
		assert.Equal(t, c.skipped, coverage.Skipped, name)
	}
}
