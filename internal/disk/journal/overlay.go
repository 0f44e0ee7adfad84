package journal

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"
	"sync"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// An Overlay has the frames of a journal that their segments have lost. It is safe for concurrent
// use. A nil Overlay stands for a directory without a journal.
type Overlay struct {
	// Torn is the incomplete group at the end of the journal, or nil.
	Torn *TornTail

	shares shares

	// afterGap has the directories of the buckets with a frame after the last missing record. It is nil
	// if no record is missing.
	afterGap map[string]bool

	mu   sync.Mutex
	lost map[string][]Frame // by segment, in the order of their appends
}

// Read reads the journal of a directory, and returns nil if there is none. If the journal is
// corrupt, Read returns both its intact frames and the error.
//
// Call it before reading a manifest. A writer removes the journal only when no manifest lists a
// segment that needs it, so in that order a concurrent recovery hides no frame.
func Read(fsys vfs.FS, root string) (*Overlay, error) {
	c, err := readFile(fsys, root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	o := &Overlay{Torn: c.torn, shares: sharesOf(c.frames, c.size), lost: map[string][]Frame{}}
	if c.hasGap {
		o.afterGap = map[string]bool{}
		for _, f := range c.frames[c.afterGap:] {
			o.afterGap[f.bucket()] = true
		}
	}
	bySegment := map[string][]Frame{}
	for _, f := range c.frames {
		bySegment[f.Segment] = append(bySegment[f.Segment], f)
	}
	for segment, frames := range bySegment {
		if lost := lostFrom(fsys, filepath.Join(root, filepath.FromSlash(segment)), frames); len(lost) > 0 {
			o.lost[segment] = lost
		}
	}
	return o, c.corruption
}

// Exists reports whether a directory may have a journal.
func Exists(fsys vfs.FS, root string) bool {
	_, err := fsutil.FileSize(fsys, pathIn(root))
	return !errors.Is(err, fs.ErrNotExist)
}

// lostFrom returns the frames that the segment at a path lacks. Those that it cannot compare count
// as lost, which does no harm. The reader of the segment reports the error if it lasts.
func lostFrom(fsys vfs.FS, path string, frames []Frame) (lost []Frame) {
	f, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return frames
	}
	defer fsutil.CloseQuietly(f)
	size, _ := f.Size()
	r := &format.Reader{Name: path, File: f, Size: size}
	for _, frame := range frames {
		if found, _ := r.Bytes(frame.Offset, int64(len(frame.Bytes))); !bytes.Equal(found, frame.Bytes) {
			lost = append(lost, frame)
		}
	}
	return lost
}

// MayLackEnd reports whether the last frames of the bucket in a directory may be in a corrupt part
// of the journal. Such a part does not tell whose frames it had. So this is true for every bucket
// without an intact frame after it. With such a frame, a loss shows as a hole in the bucket's
// segment.
func (o *Overlay) MayLackEnd(dir string) bool {
	return o != nil && o.afterGap != nil && !o.afterGap[filepath.Base(dir)]
}

// Share returns the part of the journal's size that belongs to the bucket in a directory.
func (o *Overlay) Share(dir string) int64 {
	if o == nil {
		return 0
	}
	return o.shares.of(filepath.Base(dir))
}

// release frees the frames, once no segment needs them.
func (o *Overlay) release() {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lost = nil
}

func (o *Overlay) framesOf(path string) []Frame {
	if o == nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.lost[SegmentKey(path)])
}

// Open opens a file for reading. If that is a segment that has lost frames, it reads as if it had
// them.
func (o *Overlay) Open(fsys vfs.FS, path string) (vfs.File, error) {
	f, err := fsys.Open(path)
	frames := o.framesOf(path)
	if err != nil || len(frames) == 0 {
		return f, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	// A newer segment can have reused the file name, so only frames with its salt apply. If the
	// header is unreadable, which only a repair tolerates, the salt of the newest frame is assumed.
	if header, _, err := format.ReadHeader(&format.Reader{Name: path, File: f, Size: size}); err == nil {
		frames = slices.DeleteFunc(frames, func(frame Frame) bool { return frame.Salt != header.Salt })
	} else {
		newest := frames[len(frames)-1].Salt
		frames = slices.DeleteFunc(frames, func(frame Frame) bool { return frame.Salt != newest })
	}
	if len(frames) == 0 {
		return f, nil
	}
	return &overlaidFile{f, frames}, nil
}

// An overlaidFile is a segment with the frames that it has lost.
type overlaidFile struct {
	vfs.File
	frames []Frame // in ascending order of offset; at least one
}

func (f *overlaidFile) framesEnd() int64 { return f.frames[len(f.frames)-1].end() }

// Size implements vfs.File.
func (f *overlaidFile) Size() (int64, error) {
	size, err := f.File.Size()
	return max(size, f.framesEnd()), err
}

// ReadAt implements vfs.File. A power cut can also have shortened the file.
func (f *overlaidFile) ReadAt(p []byte, off int64) (int, error) {
	size, err := f.File.Size()
	if err != nil {
		return 0, err
	}
	n := 0
	if off < size {
		n, err = f.File.ReadAt(p[:min(int64(len(p)), size-off)], off)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
	}
	clear(p[n:])
	end := off + int64(len(p))
	first := sort.Search(len(f.frames), func(i int) bool { return f.frames[i].end() > off })
	for _, frame := range f.frames[first:] {
		if frame.Offset >= end {
			break
		}
		copy(p[max(frame.Offset-off, 0):], frame.Bytes[min(max(off-frame.Offset, 0), int64(len(frame.Bytes))):])
	}
	if available := max(int64(n), f.framesEnd()-off); available < int64(len(p)) {
		return int(available), io.EOF
	}
	return len(p), nil
}

// Map implements vfs.Mapper, so that the segments of thousands of buckets need no descriptors.
func (f *overlaidFile) Map(size int64, write bool) error {
	if m, ok := f.File.(vfs.Mapper); ok {
		return m.Map(size, write)
	}
	return errors.ErrUnsupported
}

// Detach implements vfs.Mapper.
func (f *overlaidFile) Detach() error {
	if m, ok := f.File.(vfs.Mapper); ok {
		return m.Detach()
	}
	return errors.ErrUnsupported
}

// shares divides the size of a journal among buckets, in proportion to the bytes of their frames.
type shares struct {
	bytes       map[string]int64 // by the name of the bucket's directory
	total, size int64
}

func sharesOf(frames []Frame, size int64) shares {
	s := shares{bytes: map[string]int64{}, size: size}
	for i := range frames {
		s.add(&frames[i])
	}
	return s
}

func (s *shares) add(f *Frame) {
	s.bytes[f.bucket()] += int64(len(f.Bytes))
	s.total += int64(len(f.Bytes))
}

func (s *shares) of(bucket string) int64 { return s.size * s.bytes[bucket] / max(s.total, 1) }
