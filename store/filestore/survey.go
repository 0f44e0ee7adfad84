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
			err = s.readSegments(m.Segments)
		case isDamage(err):
			err = s.withoutManifest(err)
		}
		s.finish()
		damage := t.report.Damage[len(before.Damage):]
		if err != nil || len(damage) == 0 || try == maxTries {
			return s, err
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

// withoutManifest reads all segments in the directory. Some may be garbage that compaction has
// copied.
func (s *survey) withoutManifest(damage error) error {
	s.tool.damaged(s.bucket, damage)
	names, err := s.tool.fsys.List(s.dir)
	if err != nil {
		return err
	}
	var segments []format.Segment
	for _, name := range names {
		if !format.IsSegment(name) {
			continue
		}
		f, err := s.tool.openFile(filepath.Join(s.dir, name))
		if err != nil {
			return err
		}
		h, _, err := format.ReadHeader(f.reader())
		_ = f.Close() // a failed close loses no data
		if err == nil {
			s.bucket = h.Bucket
			segments = append(segments, format.Segment{Number: h.Number, Salt: h.Salt, Extended: h.Extended})
		} else if !isDamage(err) {
			return err
		} else {
			s.tool.damaged(s.bucket, err)
		}
	}
	return s.readSegments(segments)
}

func (s *survey) readSegments(segments []format.Segment) error {
	// First open all of them, because another process may remove some during the reads.
	files, errs := make([]*toolFile, len(segments)), make([]error, len(segments))
	for i, segment := range segments {
		if files[i], errs[i] = s.tool.openFile(segmentPath(s.dir, segment.Number)); errs[i] == nil {
			s.files = append(s.files, files[i])
			if segment.Size > 0 {
				mapAll(files[i].File, files[i].size)
			}
		}
	}
	for i, segment := range segments {
		if err := s.readSegment(segment, files[i], errs[i]); err != nil {
			return err
		}
	}
	return nil
}

// last returns the newest revision before a segment. Without a manifest the order of segments is
// unknown, and last returns 0.
func (s *survey) last() uint64 {
	if s.manifest == nil || len(s.found) == 0 {
		return 0
	}
	return s.found[len(s.found)-1].revision
}

// lose reports damage with its lost revisions: some, or all up to the next intact one.
func (s *survey) lose(err error, revisions ...uint64) {
	l := loss{damage: len(s.tool.report.Damage), revisions: revisions}
	if len(revisions) == 0 && len(s.found) > 0 {
		l.after = s.found[len(s.found)-1].revision
	}
	s.lost = append(s.lost, l)
	s.tool.damaged(s.bucket, err)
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
func (s *survey) readSegment(segment format.Segment, f *toolFile, err error) error {
	name := segmentPath(s.dir, segment.Number)
	if errors.Is(err, fs.ErrNotExist) {
		s.lose(&store.CorruptError{File: name, Reason: "expected a segment, found no file"})
		return nil
	}
	if err != nil {
		return err
	}
	r := f.reader()
	frames := &format.Scanner{Reader: r, Salt: segment.Salt, Newest: s.last()}
	h, start, err := format.CheckHeader(r, s.bucket, segment)
	switch {
	case err == nil:
		s.config, s.configFrom, frames.At = h.Config, name, start
	case !isDamage(err):
		return err
	default:
		if err := frames.Skip(); err != nil {
			return err
		}
		if frames.At < frames.Size {
			s.tool.damaged(s.bucket, err)
		} else { // unreadable
			s.lose(err)
		}
	}
	if s.manifest == nil { // a sealed segment has no torn tail, and this may be one
		return s.readFrames(f, frames, frames.Next)
	}
	if segment.Size == 0 {
		if err = s.readFrames(f, frames, frames.NextActive); err != format.ErrTorn {
			return err
		}
		s.tool.report.TornTails = append(s.tool.report.TornTails, TornTail{s.bucket, name, frames.At, f.size - frames.At})
		return nil
	}
	indexed, err := s.readIndex(f, segment)
	if err != nil && !isDamage(err) {
		return err
	}
	r.Size = min(r.Size, segment.Index)
	if err == nil {
		return s.readIndexed(frames, indexed)
	}
	s.tool.damaged(s.bucket, err)
	if err := s.readFrames(f, frames, frames.NextSealed); err != nil {
		return err
	}
	if r.Size < segment.Index {
		s.lose(r.Corrupt(r.Size, "expected frames up to byte %d, found the end of the file", segment.Index))
	}
	return nil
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

// eachFrame calls use with each frame that next returns, and with each damage. The scanner has passed them by then.
func eachFrame(frames *format.Scanner, next func() (*format.Frame, error), use func(at int64, f *format.Frame, damage error) error) error {
	for {
		at := frames.At
		frame, damage := next()
		err := damage
		if isDamage(damage) {
			err = frames.Skip()
		}
		if err == nil {
			err = use(at, frame, damage)
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// readIndexed reads the frames of a segment with an intact index. Only damaged records are lost.
func (s *survey) readIndexed(frames *format.Scanner, indexed []found) error {
	return eachFrame(frames, frames.NextSealed, func(at int64, frame *format.Frame, damage error) error {
		n, _ := slices.BinarySearchFunc(indexed, frames.At, func(r found, end int64) int { return cmp.Compare(int64(r.offset), end) })
		records := indexed[:n]
		indexed = indexed[n:]
		if damage == nil && !slices.EqualFunc(records, frame.Entries, func(r found, e format.Entry) bool { return r.location == locate(&e) }) {
			damage = frames.Corrupt(at, "expected the records that the index lists")
		}
		if damage != nil {
			return s.readRecords(records, damage)
		}
		s.found = append(s.found, records...)
		return nil
	})
}

// readRecords reads the records in a damaged part of a segment.
func (s *survey) readRecords(records []found, damage error) error {
	var lost []uint64
	for _, r := range records {
		if _, err := r.read(); err == nil {
			s.found = append(s.found, r)
		} else if isDamage(err) {
			lost = append(lost, r.revision)
		} else {
			return err
		}
	}
	if len(lost) > 0 {
		s.lose(damage, lost...)
	} else {
		s.tool.damaged(s.bucket, damage)
	}
	return nil
}

// readFrames reads the frames of a segment without an intact index.
func (s *survey) readFrames(f *toolFile, frames *format.Scanner, next func() (*format.Frame, error)) error {
	return eachFrame(frames, next, func(_ int64, frame *format.Frame, damage error) error {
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
		if damage != nil {
			s.lose(damage)
		}
		return nil
	})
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
