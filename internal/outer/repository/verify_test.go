package repository

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func (s *repoSketch) report() *Report {
	r, err := verify(s.Context(), s.disk, repoDir, nil, nil)
	require.NoError(s, err)
	return r
}

// Each of these points has valid checksums, as if a faulty Writer had saved it.
func TestVerifyRejectsAPointThatCannotBeRestored(t *testing.T) {
	const noDatabase, noContinuation = "expected a database", "expected bytes that continue a segment of bucket shop"
	for name, c := range map[string]struct {
		spoil content
		want  string
	}{
		"bytes that are no frame": {func(d *draft) { d.addPiece([]byte("no frame")) }, noDatabase},
		"a repeated revision":     {withWrites("shop", putOf(2, "milk")), noDatabase},
		"an unknown bucket":       {withWrites("other", putOf(1, "tea")), "expected a manifest of bucket other"},
		"an unknown segment":      {func(d *draft) { d.lastChange().pieces[0].segment.salt++ }, noContinuation},
		"a hole":                  {func(d *draft) { d.lastChange().pieces[0].from++ }, noContinuation},
		"an overlap":              {func(d *draft) { d.lastChange().pieces[0].from-- }, noContinuation},
		"another beginning":       {func(d *draft) { d.lastChange().pieces[0].totalSum++ }, "the checksum of segment 1"},
		"an incomplete segment":   {withSeal(1), "expected all of segment 1"},
		"a segment without bytes": {func(d *draft) {
			withSeal(0)(d)
			m := d.lastChange().manifest
			m.Segments = append(m.Segments, format.Segment{Number: 2})
		}, "expected all of segment 2"},
		"bytes after the seal": {func(d *draft) {
			withSeal(0)(d)
			withWrites("shop", putOf(3, "tea"))(d)
		}, noContinuation},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSketch(t)
			s.full(1, withShop(putOf(1, "tea")))
			s.next(2, withWrites("shop", putOf(2, "tea")), c.spoil)
			r := s.report()
			require.Len(t, r.Damage, 1)
			require.ErrorIs(t, r.Damage[0], store.ErrCorrupt)
			require.ErrorContains(t, r.Damage[0], c.want)
			require.ErrorContains(t, r.Damage[0], s.chain.dir)
			require.Equal(t, []Span{{From: unix(1), To: unix(1), Points: 1}}, r.Spans)

			_, _, err := restoreTo(t.Context(), s.disk, newest)
			require.ErrorIs(t, err, store.ErrCorrupt)
			_, _, err = restoreTo(t.Context(), s.disk, unix(1))
			require.NoError(t, err)
		})
	}
}

// withSeal lists the segment of the bucket shop as sealed, with some more bytes than it has.
func withSeal(missing int64) content {
	return func(d *draft) {
		end := d.sketch.ends["shop"]
		sealed := sketchedSegment
		sealed.Size = end.from + end.size + missing
		sealed.Index = end.from
		d.lastChange().manifest = &format.Manifest{Bucket: "shop", Segments: []format.Segment{sealed}}
	}
}

func TestAnIncrementDoesNotPassForAFullCopy(t *testing.T) {
	s := newSketch(t)
	s.full(2, func(d *draft) { d.parentNanos = 1 })
	r := s.report()
	require.Empty(t, r.Spans)
	require.ErrorContains(t, errors.Join(r.Damage...), "expected the full copy of a chain")
}

func TestSpansAreTheUnbrokenSequencesOfPoints(t *testing.T) {
	for name, draw := range map[string]func(s *repoSketch) (want []Span){
		"a clock that stands still": func(s *repoSketch) []Span {
			s.full(1)
			s.next(1)
			return []Span{{From: unix(1), To: unix(1), Points: 2}}
		},
		"a replaced segment": func(s *repoSketch) []Span {
			s.full(1, withShop(putOf(1, "tea")))
			s.next(2, withShop(putOf(1, "milk")))
			return []Span{{From: unix(1), To: unix(2), Points: 2, Gap: time.Second}}
		},
		"a fork whose shorter branch is the newest": func(s *repoSketch) []Span {
			s.full(1)
			s.fork().next(4)
			s.next(2)
			s.next(3)
			return []Span{{From: unix(1), To: unix(4), Points: 2, Gap: 3 * time.Second}}
		},
		"two repositories whose numbers adjoin": func(s *repoSketch) []Span {
			s.full(1)
			other := s.another()
			other.full(2)
			other.lose()
			other.full(3)
			return []Span{{From: unix(1), To: unix(1), Points: 1}, {From: unix(3), To: unix(3), Points: 1}}
		},
		"held chains": func(s *repoSketch) []Span {
			first := s.full(1)
			s.next(2)
			second := s.full(3)
			s.hold()
			s.full(4)
			return []Span{
				{From: unix(1), To: unix(3), Points: 3, Gap: time.Second, Held: []string{first.dir, second.dir}},
				{From: unix(4), To: unix(4), Points: 1},
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSketch(t)
			want := draw(s)
			r := s.report()
			require.Empty(t, r.Damage)
			require.Equal(t, want, r.Spans)
		})
	}
}

func TestVerifyReadsSmallPointsOnce(t *testing.T) {
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "tea")))
	s.next(2, withWrites("shop", putOf(2, "tea")))
	s.next(3, withWrites("shop", putOf(3, "tea")))
	run := func() { require.Empty(t, s.report().Damage) }
	require.Equal(t, 1+len(s.paths), s.count(crashfs.Open, run), "the listing also opens the full copy")
	require.Equal(t, 4, s.count(crashfs.List, run), "the repository, its chain, and twice its files of marks")
}

func TestAPieceOfSeveralChunksIsVerifiedToItsEnd(t *testing.T) {
	s := newSketch(t)
	record := putOf(1, "tea")
	record.Value = append(make([]byte, copyChunk), "the end"...)
	s.full(1, withShop(record))
	s.full(2)
	require.Empty(t, s.report().Damage)
	edit(t, s.disk, s.paths[0], flipIn("the end"))
	require.Len(t, s.report().Damage, 1)
}
