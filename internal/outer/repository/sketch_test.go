package repository

import (
	"cmp"
	"encoding/json"
	"hash/crc32"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A repoSketch writes a repository without a database or a Writer, so that a test of a reader can
// state the time and the contents of each point. All checksums are valid. Times are seconds since
// 1970.
type repoSketch struct {
	*testing.T
	disk  *crashfs.FS
	paths []string // of the points, in the order in which they were written

	chain     chain
	last      id
	origin    int64
	heldBelow uint64
	ends      map[string]piece // the last piece of each bucket, which has one segment
}

func newSketch(t *testing.T) *repoSketch {
	s := &repoSketch{T: t, disk: crashfs.New(), ends: map[string]piece{}}
	require.NoError(t, s.disk.MakeDir(repoDir))
	t.Cleanup(func() { require.Empty(t, s.disk.Unclosed()) })
	return s
}

func unix(seconds int64) time.Time { return time.Unix(seconds, 0) }

// full begins a chain.
func (s *repoSketch) full(at int64, contents ...content) chain {
	t := trailer{id: id{s.last.number + 1, unix(at).UnixNano()}}
	s.origin = cmp.Or(s.origin, t.nanos)
	t.ancestry = ancestry{origin: s.origin, previous: s.chain.nanos, after: s.last.nanos}
	s.chain = chainIn(s.disk, repoDir, t.id)
	require.NoError(s, s.disk.MakeDir(s.chain.dir))
	s.write(t, contents)
	return s.chain
}

// next continues the chain.
func (s *repoSketch) next(at int64, contents ...content) {
	s.write(trailer{id: id{s.last.number + 1, unix(at).UnixNano()}, parentNanos: s.last.nanos}, contents)
}

func (s *repoSketch) write(t trailer, contents []content) {
	t.heldBelow = s.heldBelow
	d := &draft{trailer: t, sketch: s}
	for _, add := range contents {
		add(d)
	}
	encoded, err := d.encode()
	require.NoError(s, err)
	path := s.chain.path(entry{t.id, len(d.stale) > 0})
	require.NoError(s, s.disk.WriteFile(path, append(d.data, encoded...)))
	s.paths = append(s.paths, path)
	s.last = t.id
}

// hold makes the following points hold all earlier ones.
func (s *repoSketch) hold() { s.heldBelow = s.last.number + 1 }

// fork returns a sketch that also continues the last point.
func (s *repoSketch) fork() *repoSketch {
	branch := *s
	branch.paths = nil
	branch.ends = maps.Clone(s.ends)
	return &branch
}

// another returns a sketch of a new repository in the same directory.
func (s *repoSketch) another() *repoSketch {
	return &repoSketch{T: s.T, disk: s.disk, ends: map[string]piece{}}
}

// lose removes the point that was written last.
func (s *repoSketch) lose() { require.NoError(s, s.disk.Remove(s.paths[len(s.paths)-1])) }

// count returns the number of calls of a kind during a function.
func (s *repoSketch) count(kind crashfs.Kind, during func()) int {
	var n atomic.Int64
	s.disk.Before(func(c crashfs.Call) {
		if c.Kind == kind {
			n.Add(1)
		}
	})
	defer s.disk.Before(nil)
	during()
	return int(n.Load())
}

// A draft is a point before it is encoded.
type draft struct {
	trailer
	sketch *repoSketch
	data   []byte
}

// A content adds something to a point.
type content func(*draft)

var (
	sketchedSegment = format.Segment{Number: 1, Salt: 7}
	shopEntry       = bucketEntry{Bucket: "shop", Created: 1}
)

// replacementOfShop is a result of catalog.ReplacementName.
const replacementOfShop = "shop-A2B3C4D5E6F7"

// putAt returns a record whose key is also its value.
func putAt(revision uint64, key string, created int64) store.Record {
	return store.Record{Revision: revision, Operation: store.Put, Key: key, Value: []byte(key), Created: created}
}

// putOf returns a record whose time is ten times its revision.
func putOf(revision uint64, key string) store.Record { return putAt(revision, key, 10*int64(revision)) }

// largePut returns a record that the first read of its point does not cover.
func largePut(revision uint64, key string) store.Record {
	r := putOf(revision, key)
	r.Value = []byte(strings.Repeat(key, tailLen))
	return r
}

// withBucket adds the manifest of a bucket, and replaces its segment.
func withBucket(stored string, entry any, records ...store.Record) content {
	return func(d *draft) {
		config, err := json.Marshal(entry)
		require.NoError(d.sketch, err)
		manifest := &format.Manifest{Bucket: stored, Config: config, Segments: []format.Segment{sketchedSegment}}
		d.changes = append(d.changes, change{bucket: stored, manifest: manifest})
		delete(d.sketch.ends, stored)
		header := format.Header{Number: sketchedSegment.Number, Salt: sketchedSegment.Salt, Bucket: stored, Config: config}
		d.addPiece(header.Encode())
		d.addFrame(records, nil)
	}
}

func withShop(records ...store.Record) content { return withBucket("shop", shopEntry, records...) }

// withWrites continues the segment of a bucket.
func withWrites(stored string, records ...store.Record) content {
	return func(d *draft) {
		d.changes = append(d.changes, change{bucket: stored})
		d.addFrame(records, nil)
	}
}

// withTombstones trims revisions of the bucket that was added last.
func withTombstones(revisions ...uint64) content {
	return func(d *draft) { d.addFrame(nil, revisions) }
}

func withStale(stale Stale) content {
	return func(d *draft) { d.stale = append(d.stale, stale) }
}

func withDeleted(stored string) content {
	return func(d *draft) { d.deleted = append(d.deleted, stored) }
}

func (d *draft) lastChange() *change { return &d.changes[len(d.changes)-1] }

func (d *draft) addFrame(records []store.Record, trimmed []uint64) {
	if len(records)+len(trimmed) == 0 {
		return
	}
	c := d.lastChange()
	var frame format.FrameWriter
	frame.Reset()
	for _, r := range records {
		frame.Record(&r)
		c.newest = r.Revision
	}
	frame.Trim(trimmed)
	end := d.sketch.ends[c.bucket]
	d.addPiece(frame.Finish(sketchedSegment.Salt, end.from+end.size, 0))
}

func (d *draft) addPiece(data []byte) {
	c := d.lastChange()
	end := d.sketch.ends[c.bucket]
	p := piece{
		segment: idOf(sketchedSegment), from: end.from + end.size, size: int64(len(data)),
		sum: crc32.Checksum(data, castagnoli), totalSum: crc32.Update(end.totalSum, castagnoli, data),
	}
	c.pieces = append(c.pieces, p)
	d.sketch.ends[c.bucket] = p
	d.data = append(d.data, data...)
}
