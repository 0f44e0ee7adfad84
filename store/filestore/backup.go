package filestore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Backup writes a tar archive of all buckets to w. The archive is a directory of buckets, in order
// of name. Each bucket has its manifest and its segments, and the marker comes last:
//
//	1-orders/MANIFEST
//	1-orders/00000017.seg
//	2-settings/MANIFEST
//	REVKV
//
// An incomplete archive has no marker, so it cannot be restored. The same state gives the same
// archive.
//
// Each bucket is written in one state, with all appends that were published when Backup was called.
// Appends and compaction continue. Backup checks all data before it writes it. Close ends a Backup with store.ErrClosed.
func (b *Backend) Backup(ctx context.Context, w io.Writer) error {
	buckets, err := b.snapshot()
	defer func() {
		for _, s := range buckets {
			s.release()
		}
	}()
	if err != nil {
		return err
	}
	archive := &backupWriter{ctx, b, w}
	for i, s := range buckets {
		if err := s.write(archive, format.DirName(uint64(i+1), s.manifest.Bucket)); err != nil {
			return err
		}
	}
	marker := bytes.NewReader(format.Marker(0))
	if err := writeTar(archive, format.MarkerName, marker, marker.Size()); err != nil {
		return err
	}
	return endTar(archive)
}

// A snapshot is the state of a bucket at one moment. Its files stay until release.
type snapshot struct {
	manifest format.Manifest
	files    []snapshotFile
	log      *log
}

type snapshotFile struct {
	*segment
	end, size int64 // when the snapshot was made
}

// snapshot returns snapshots of all buckets in order of name. The caller releases them, even after
// an error.
func (b *Backend) snapshot() (buckets []*snapshot, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.usable(false); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(b.logs)) {
		s := b.logs[name].snapshot()
		if s == nil { // the log is closed, for example because the bucket is about to be deleted
			l, _, err := disk{fsys: b.fsys, opts: &Options{ReadOnly: true, Log: b.opts.Log}}.loadLog(b.logs[name].dir)
			if err != nil {
				return buckets, err
			}
			s = l.snapshot()
			_ = l.Close() // a failed close loses no data
		}
		buckets = append(buckets, s)
	}
	return buckets, nil
}

// snapshot returns the published state, or nil if the log is closed.
func (l *log) snapshot() *snapshot {
	l.changing.Lock()
	defer l.changing.Unlock()
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.closed.Load() {
		return nil
	}
	s := &snapshot{manifest: *l.manifest, log: l}
	for _, seg := range l.all() {
		size := seg.size
		if seg == l.unsealed { // its index is not in the file
			size = seg.end
		}
		seg.use()
		s.files = append(s.files, snapshotFile{seg, seg.end, size})
	}
	return s
}

// release ends the use of the files.
func (s *snapshot) release() {
	open := s.log.begin()
	if open {
		defer s.log.work.Done()
	}
	for _, f := range s.files {
		if !open {
			f.removed.Store(false) // a later opening may have created a file of this name
		}
		_ = f.release() // a failed close loses no data
	}
}

// write adds the files of a bucket to an archive.
func (s *snapshot) write(archive io.Writer, dir string) error {
	text, err := s.manifest.Encode()
	if err != nil {
		return err
	}
	if err := writeTar(archive, dir+"/"+format.ManifestName, bytes.NewReader(text), int64(len(text))); err != nil {
		return err
	}
	for _, f := range s.files {
		if err := f.check(); err != nil {
			return err
		}
		if err := writeTar(archive, dir+"/"+format.SegmentName(f.Number), io.NewSectionReader(f.file, 0, f.size), f.size); err != nil {
			return fmt.Errorf("back up %s: %w", f.name, err)
		}
	}
	return nil
}

// check verifies all checksums of the file.
func (f *snapshotFile) check() error {
	r := &format.Reader{Name: f.name, File: f.file, Size: f.end}
	if _, _, err := format.ReadHeader(r); err != nil {
		return err
	}
	frames := format.Scanner{Reader: r, Salt: f.Salt, At: f.start}
	for frames.At < f.end {
		if _, err := frames.NextSealed(); err != nil {
			return unexpected(err)
		}
	}
	if f.end == f.size {
		return nil
	}
	r.Reset(f.size)
	return format.CheckIndex(r, f.Salt, f.end)
}

// A backupWriter writes until the context ends or the backend is closed.
type backupWriter struct {
	ctx     context.Context
	backend *Backend
	w       io.Writer
}

func (o *backupWriter) Write(p []byte) (int, error) {
	if err := o.ctx.Err(); err != nil {
		return 0, err
	}
	if o.backend.closed.Load() {
		return 0, store.ErrClosed
	}
	return o.w.Write(p)
}

// Restore creates a directory of buckets from an archive of Backup. If the directory exists and is
// not empty, the error matches fs.ErrExist. If the archive is damaged, incomplete or not from
// Backup, the error matches store.ErrCorrupt.
//
// Restore verifies all files before it writes the marker. After an error the directory is empty.
// Restore does not read beyond the end of the archive.
func Restore(ctx context.Context, r io.Reader, dir string, opts ToolOptions) error {
	x := &restorer{tool: newTool(ctx, opts), source: r}
	x.archive.R = x
	return x.create(dir, "restore", x.restore)
}

// A restorer creates files from an archive. It never uses a name from the archive as a path: each
// name must equal the expected one, which consists of numbers and names of buckets.
type restorer struct {
	*tool
	archive tarReader
	source  io.Reader
	offset  int64 // in source
	err     error // of source or of the context
}

func (x *restorer) corrupt(reason string, args ...any) error {
	return &store.CorruptError{File: "backup", Offset: x.offset, Reason: fmt.Sprintf(reason, args...)}
}

// restore reads the archive to its end.
func (x *restorer) restore(to *Backend) error {
	for number := uint64(1); ; number++ {
		h, err := x.next()
		if err != nil {
			return err
		}
		if h.Name == format.MarkerName {
			return x.end(h)
		}
		if err := x.restoreBucket(to.dir, number, h); err != nil {
			return err
		}
	}
}

// next returns the header of the next file in the archive.
func (x *restorer) next() (*tarHeader, error) {
	h, err := x.archive.Next()
	switch {
	case err != nil:
		return nil, x.readError(err)
	case h.Type != '0':
		return nil, x.corrupt("expected a regular file, found %.200q of type %q", h.Name, h.Type)
	}
	return h, nil
}

// readError returns the error of the underlying reader, if there was one, or else reports a damaged
// archive.
func (x *restorer) readError(err error) error {
	return cmp.Or[error](x.err, &store.CorruptError{File: "backup", Offset: x.offset, Reason: "expected a backup", Err: err})
}

// text returns the contents of the current file, which has at most limit bytes.
func (x *restorer) text(h *tarHeader, limit int64) ([]byte, error) {
	if h.Size > limit {
		return nil, x.corrupt("expected at most %d bytes in %.200q, found %d", limit, h.Name, h.Size)
	}
	text := make([]byte, h.Size)
	if _, err := io.ReadFull(&x.archive, text); err != nil {
		return nil, x.readError(err)
	}
	return text, nil
}

// end reads the marker, which must be the last file.
func (x *restorer) end(h *tarHeader) error {
	text, err := x.text(h, maxMarker)
	if err != nil {
		return err
	}
	if err := format.CheckMarker("backup: "+format.MarkerName, text); err != nil {
		return err
	}
	h, err = x.archive.Next()
	switch {
	case err == nil:
		return x.corrupt("expected the end of the backup, found %.200q", h.Name)
	case err != io.EOF:
		return x.readError(err)
	}
	return nil
}

// restoreBucket creates and verifies a bucket, whose manifest is the current file.
func (x *restorer) restoreBucket(parent string, number uint64, h *tarHeader) error {
	text, err := x.text(h, format.MaxManifest)
	if err != nil {
		return err
	}
	m, err := format.ParseManifest("backup: "+h.Name, text)
	if err != nil {
		return err
	}
	name := format.DirName(number, m.Bucket)
	if h.Name != name+"/"+format.ManifestName {
		return x.corrupt("expected %s/%s, found %.200q", name, format.ManifestName, h.Name)
	}
	dir := filepath.Join(parent, name)
	if err := x.fsys.MakeDir(dir); err != nil {
		return err
	}
	if err := writeManifest(x.fsys, dir, m, nil); err != nil {
		return err
	}
	for _, s := range m.Segments {
		h, err := x.next()
		if err != nil {
			return err
		}
		if want := name + "/" + format.SegmentName(s.Number); h.Name != want || s.Size > 0 && h.Size != s.Size {
			return x.corrupt("expected %s of %d bytes, found %.200q of %d", want, s.Size, h.Name, h.Size)
		}
		if err := writeFile(x.fsys, segmentPath(dir, s.Number), &x.archive, h.Size); x.err != nil || errors.Is(err, io.EOF) {
			return x.readError(io.ErrUnexpectedEOF)
		} else if err != nil {
			return err
		}
	}
	if err := errors.Join(vfs.SyncDir(x.fsys, dir), vfs.SyncDir(x.fsys, parent)); err != nil {
		return err
	}
	if err := x.verifyBucket(dir); err != nil {
		return err
	}
	if tails := x.report.TornTails; len(tails) > 0 { // the log did not end in a crash
		return &store.CorruptError{File: tails[0].File, Offset: tails[0].Offset, Reason: "expected a frame, found other bytes"}
	}
	return x.report.Err()
}

// Read reads the bytes of the archive until the context ends.
func (x *restorer) Read(p []byte) (int, error) {
	if x.err = x.ctx.Err(); x.err != nil {
		return 0, x.err
	}
	n, err := x.source.Read(p)
	x.offset += int64(n)
	if err != nil && err != io.EOF {
		x.err = fmt.Errorf("read: %w", err)
	}
	return n, cmp.Or(x.err, err)
}
