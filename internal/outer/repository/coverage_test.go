package repository

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCoverageDescribesTheBucketAtItsLastPoint(t *testing.T) {
	stale := Stale{Bucket: "shop", Time: unix(10), Reason: "behind"}
	source := []byte("server")
	s := newSketch(t)
	s.full(20, withBucket("shop", bucketEntry{Bucket: "shop", Created: 1, Source: &source}))
	s.next(10)
	s.next(30, withStale(stale))
	_, c := s.writes(Query{})
	require.Equal(t, &Coverage{First: unix(10), Last: unix(30), Stale: &stale, IsReplica: true, Buckets: []string{"shop"}}, c)

	s.next(40, withShop(), withStale(Stale{Bucket: "other"}))
	_, c = s.writes(Query{})
	require.Equal(t, &Coverage{First: unix(10), Last: unix(40), Buckets: []string{"shop"}}, c)
}

func TestCoverageTellsALostPointFromARemovedChain(t *testing.T) {
	s := newSketch(t)
	s.full(1)
	s.next(2)
	s.lose()
	s.full(3)
	s.full(4)
	s.lose()
	s.full(5)
	_, c := s.writes(Query{})
	require.Len(t, c.Damage, 1)
	require.ErrorContains(t, c.Damage[0], "expected point 2, found no file")
	require.Len(t, c.Missing, 1)
	require.EqualExportedValues(t, Gap{First: 4, Last: 4, After: unix(3), Before: unix(5)}, c.Missing[0])
}

func TestCoverageNamesThePointOfACorruptRecord(t *testing.T) {
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "coffee")))
	edit(t, s.disk, s.paths[0], flipIn("coffee"))
	rows, c := s.writes(Query{})
	require.Empty(t, rows)
	require.ErrorContains(t, errors.Join(c.Damage...), s.paths[0]+", segment 1")
}

func TestCoverageHasTheLastPointBeforeEachBreak(t *testing.T) {
	steady := withBucket("steady", bucketEntry{Bucket: "steady", Created: 1})
	recreated := bucketEntry{Bucket: "shop", Created: 2}
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "a")), steady)
	s.next(2)
	s.next(3, withDeleted("shop"))
	_, c := s.writes(Query{})
	require.Equal(t, []time.Time{unix(2)}, c.Ends)
	require.Empty(t, c.Renewed)

	s.next(4, withBucket("shop", recreated, putOf(1, "a"), putOf(2, "b")))
	s.full(5, withBucket("shop", recreated, putOf(1, "a")), steady)
	_, c = s.writes(Query{})
	require.Equal(t, []time.Time{unix(2), unix(2), unix(4)}, c.Ends)
	require.Equal(t, []string{"shop"}, c.Renewed)
}

func TestCoverageNamesAnyBucketThatWentBack(t *testing.T) {
	other := bucketEntry{Bucket: "other", Created: 1}
	s := newSketch(t)
	s.full(1, withBucket("other", other, putOf(1, "a")))
	s.next(2, withWrites("other", putOf(2, "b")))
	s.full(3, withBucket("other", other, putOf(1, "a")))
	_, c := s.writes(Query{})
	require.Equal(t, []string{"other"}, c.Renewed)
}

func TestBucketEndsWithItsRepository(t *testing.T) {
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "a")))
	s.another().full(2, withShop(putOf(1, "b")))
	_, c := s.writes(Query{})
	require.Equal(t, []time.Time{unix(1)}, c.Ends)
}
