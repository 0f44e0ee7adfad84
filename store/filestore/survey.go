package filestore

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// A survey is all readable data of a bucket.
type survey struct {
	tool       *tool
	dir        string
	bucket     string
	gone       bool             // the bucket was deleted
	manifest   *format.Manifest // nil if it is damaged
	config     []byte           // of the newest segment that has one
	configFrom string           // the name of its file
	files      []*toolFile
	newest     uint64  // the greatest revision
	found      []found // intact records; after finish, those that are not trimmed, in ascending order
	trimmed    []uint64
	lost       []loss
	err        error // the first one that is not damage, but a failed read; it ends the survey
}

// A found is the position of an intact record.
type found struct {
	location
	file *toolFile
}

// A loss is the effect of a damage: some lost revisions, or all from one to the next intact one.
type loss struct {
	damage    int // index in the report
	revisions []uint64
	after     uint64
}

// survey reads a bucket. The caller closes the survey, even after an error.
func (t *tool) survey(dir string) (s *survey, err error) {
	before := t.report
	var last []Damage
	for try := 0; ; try++ {
		t.report = before
		s = &survey{tool: t, dir: dir}
		m, err := readManifest(toolFS{t.fsys, t}, dir)
		switch {
		case err == store.ErrNotFound, err == nil && t.opts.Absent != nil && t.opts.Absent(m.Config):
			s.gone = true
			return s, nil
		case err == nil:
			s.manifest, s.bucket, s.newest = m, m.Bucket, m.Newest
			s.readSegments(m.Segments)
		case s.damaged(err):
			s.readSegments(s.findSegments())
		}
		s.finish()
		damage := t.report.Damage[len(before.Damage):]
		if s.err != nil || len(damage) == 0 || try == maxTries {
			return s, s.err
		}
		// Another process may have replaced files since the manifest was read, or written to the
		// active segment during the read.
		newer, err := readManifest(toolFS{t.fsys, t}, dir)
		if err != nil && m == nil || err == nil && (reflect.DeepEqual(damage, last) || reflect.DeepEqual(m, newer) && m.Active() == nil) {
			return s, nil
		}
		last = slices.Clone(damage)
		s.close()
	}
}

// damaged reports an error as damage, and returns whether it is. Any other one ends the survey.
func (s *survey) damaged(err error) bool {
	if !isDamage(err) {
		s.err = cmp.Or(s.err, err)
		return false
	}
	s.tool.damaged(s.bucket, err)
	return true
}

// findSegments returns all segments in a directory whose manifest is lost. Some may be garbage that compaction has
// copied.
func (s *survey) findSegments() (segments []format.Segment) {
	var names []string
	names, s.err = s.tool.fsys.List(s.dir)
	for _, name := range names {
		if !format.IsSegment(name) {
			continue
		}
		var h format.Header
		f, err := s.tool.openFile(filepath.Join(s.dir, name))
		if err == nil {
			h, _, err = format.ReadHeader(f.reader())
			_ = f.Close() // a failed close loses no data
		}
		if s.damaged(err); err == nil {
			s.bucket = h.Bucket
			segments = append(segments, format.Segment{Number: h.Number, Salt: h.Salt, Extended: h.Extended})
		}
	}
	return segments
}

func (s *survey) readSegments(segments []format.Segment) {
	// First open all of them, because another process may remove some during the reads.
	files := make([]*toolFile, len(segments))
	for i, segment := range segments {
		if f, err := s.tool.openFile(segmentPath(s.dir, segment.Number)); err == nil {
			files[i], s.files = f, append(s.files, f)
			if segment.Size > 0 {
				mapAll(f.File, f.size)
			}
		} else if !errors.Is(err, fs.ErrNotExist) {
			s.damaged(err)
		}
	}
	for i, segment := range segments {
		if f := files[i]; f == nil {
			s.lose(&store.CorruptError{File: segmentPath(s.dir, segment.Number), Reason: "expected a segment, found no file"})
		} else if s.err == nil {
			s.readSegment(segment, f)
		}
	}
}

// last returns the newest revision before a segment. Without a manifest the order of segments is
// unknown, and last returns 0.
func (s *survey) last() uint64 {
	if s.manifest == nil || len(s.found) == 0 {
		return 0
	}
	return s.found[len(s.found)-1].revision
}

// lose is like damaged, with the lost revisions: some, or all up to the next intact one.
func (s *survey) lose(err error, revisions ...uint64) {
	l := loss{damage: len(s.tool.report.Damage), revisions: revisions}
	if len(revisions) == 0 && len(s.found) > 0 {
		l.after = s.found[len(s.found)-1].revision
	}
	if s.damaged(err) {
		s.lost = append(s.lost, l)
	}
}

// finish removes trimmed records, sorts the others and computes the lost revisions.
func (s *survey) finish() {
	byRevision := func(a, b found) int { return cmp.Compare(a.revision, b.revision) }
	slices.SortStableFunc(s.found, byRevision)
	s.found = slices.CompactFunc(s.found, func(a, b found) bool { return a.revision == b.revision })
	slices.Sort(s.trimmed)
	isTrimmed := func(revision uint64) bool {
		_, ok := slices.BinarySearch(s.trimmed, revision)
		return ok
	}
	for _, l := range s.lost {
		d := &s.tool.report.Damage[l.damage]
		for _, revision := range l.revisions {
			if n := len(d.Lost); isTrimmed(revision) {
				continue
			} else if n > 0 && d.Lost[n-1].Last == revision-1 {
				d.Lost[n-1].Last = revision
			} else {
				d.Lost = append(d.Lost, Revisions{revision, revision})
			}
		}
		if len(l.revisions) > 0 {
			continue
		}
		last := uint64(math.MaxUint64)
		if next, _ := slices.BinarySearchFunc(s.found, found{location: location{revision: l.after + 1}}, byRevision); next < len(s.found) {
			last = s.found[next].revision - 1
		} else if s.manifest != nil && s.manifest.Active() == nil {
			last = s.manifest.Newest
		}
		if l.after < last {
			d.Lost = []Revisions{{l.after + 1, last}}
		}
	}
	if n := len(s.found); n > 0 {
		s.newest = max(s.newest, s.found[n-1].revision)
	}
	s.found = slices.DeleteFunc(s.found, func(r found) bool { return isTrimmed(r.revision) })
}

// readSegment reads a segment. Frames and index list the same records. So a record can be saved if
// it is intact and one of them lists it.
func (s *survey) readSegment(segment format.Segment, f *toolFile) {
	r := f.reader()
	frames := &format.Scanner{Reader: r, Salt: segment.Salt, Newest: s.last()}
	if h, start, err := format.CheckHeader(r, s.bucket, segment); err == nil {
		s.config, s.configFrom, frames.At = h.Config, f.name, start
	} else if s.skip(frames, err); frames.At < frames.Size {
		s.damaged(err)
	} else { // unreadable
		s.lose(err)
	}
	switch {
	case s.manifest == nil: // a sealed segment has no torn tail, and this may be one
		s.readFrames(f, frames, frames.Next)
	case segment.Size == 0:
		s.readFrames(f, frames, frames.NextActive)
	default:
		r.Size = min(r.Size, segment.Index)
		indexed, err := s.readIndex(f, segment)
		if !s.damaged(err) {
			s.readIndexed(frames, indexed)
			return
		}
		s.readFrames(f, frames, frames.NextSealed)
		if r.Size < segment.Index {
			s.lose(r.Corrupt(r.Size, "expected frames up to byte %d, found the end of the file", segment.Index))
		}
	}
}

// skip moves a scanner past the bytes for which it has returned an error, if that is damage.
func (s *survey) skip(frames *format.Scanner, err error) {
	if isDamage(err) {
		err = frames.Skip()
	}
	s.err = cmp.Or(s.err, err)
}

// readIndex returns the records that the index of a segment lists.
func (s *survey) readIndex(f *toolFile, segment format.Segment) (indexed []found, err error) {
	r := f.reader()
	if err := r.CheckSize(segment.Size); err != nil {
		return nil, err
	}
	index, err := format.ReadIndex(r, segment.Salt, segment.Index)
	if err != nil {
		return nil, err
	}
	trimmed, err := index.Each(func(e *format.Entry) error {
		if e.Revision <= s.last() {
			return r.Corrupt(segment.Index, "expected a revision above %d, found %d", s.last(), e.Revision)
		}
		indexed = append(indexed, found{locate(e), f})
		return s.tool.checkKey(r, e)
	})
	s.trimmed = append(s.trimmed, trimmed...)
	return indexed, err
}

// readIndexed reads the frames of a segment with an intact index. Only damaged records are lost.
func (s *survey) readIndexed(frames *format.Scanner, indexed []found) {
	for s.err == nil && frames.At < frames.Size {
		at := frames.At
		frame, damage := frames.NextSealed()
		s.skip(frames, damage)
		n, _ := slices.BinarySearchFunc(indexed, frames.At, func(r found, end int64) int { return cmp.Compare(int64(r.offset), end) })
		records := indexed[:n]
		indexed = indexed[n:]
		if damage == nil && !slices.EqualFunc(records, frame.Entries, func(r found, e format.Entry) bool { return r.location == locate(&e) }) {
			damage = frames.Corrupt(at, "expected the records that the index lists")
		}
		if damage == nil {
			s.found = append(s.found, records...)
		} else {
			s.readRecords(records, damage)
		}
	}
}

// readRecords reads the records in a damaged part of a segment.
func (s *survey) readRecords(records []found, damage error) {
	var lost []uint64
	for _, r := range records {
		if _, err := r.read(); isDamage(err) {
			lost = append(lost, r.revision)
		} else {
			s.found, s.err = append(s.found, r), cmp.Or(s.err, err)
		}
	}
	if len(lost) > 0 {
		s.lose(damage, lost...)
	} else {
		s.damaged(damage)
	}
}

// readFrames reads the frames of a segment without an intact index.
func (s *survey) readFrames(f *toolFile, frames *format.Scanner, next func() (*format.Frame, error)) {
	for s.err == nil {
		frame, err := next()
		if err == format.ErrTorn {
			s.tool.report.TornTails = append(s.tool.report.TornTails, TornTail{s.bucket, f.name, frames.At, f.size - frames.At})
		}
		if err == io.EOF || err == format.ErrTorn {
			return
		}
		if frame != nil { // a damaged frame returns the records before the damage
			for _, e := range frame.Entries {
				if err := s.tool.checkKey(frames.Reader, &e); err != nil {
					s.lose(err, e.Revision)
				} else {
					s.found = append(s.found, found{locate(&e), f})
				}
			}
			s.trimmed = append(s.trimmed, frame.Trimmed...)
		}
		s.lose(err)
		s.skip(frames, err)
	}
}

func (s *survey) close() {
	for _, f := range s.files {
		_ = f.Close() // a failed close loses no data
	}
}

// read reads a record.
func (r found) read() (store.Record, error) {
	return format.ReadRecord(r.file.name, r.file, int64(r.offset), r.bytes(), r.revision)
}
