package filestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Repair copies all intact data from one directory of buckets to another. If the second directory
// exists and is not empty, the error matches fs.ErrExist. Repair locks the first one and changes
// nothing in it. If that is open for writing, the error matches store.ErrLocked.
//
// Repair saves each intact record that an index or a complete frame lists. If the manifest or a
// segment of a bucket is lost, trimmed records can come back.
//
// Unreadable parts of files count as damage. After an error the second directory is empty.
func Repair(ctx context.Context, src, dst string, opts ToolOptions) (_ *Report, err error) {
	t := newTool(ctx, opts)
	if t.dir, err = t.fsys.Resolve(src); err != nil {
		return nil, err
	}
	t.patient = true
	lock, err := t.lockSource()
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	dirs, err := t.bucketDirs()
	if err != nil {
		return nil, err
	}
	if err := checkMarker(toolFS{t.fsys, t}, t.dir); isDamage(err) || errors.Is(err, store.ErrNoDatabase) && len(dirs) > 0 {
		t.damaged("", err)
	} else if err != nil {
		return nil, err
	}
	t.total *= 2 // records are read twice
	return &t.report, t.create(dst, "repair", func(to *Backend) error {
		var unnamed []*survey
		for _, dir := range dirs {
			s, err := t.survey(dir)
			switch {
			case err != nil, s.gone:
			case s.bucket == "":
				unnamed = append(unnamed, s)
			default:
				err = t.repairBucket(s, s.bucket, to)
			}
			s.close()
			if err != nil {
				return err
			}
		}
		// The others have no records. They get the names of their directories, as far as these are left.
		for _, s := range unnamed {
			_, name, _ := strings.Cut(filepath.Base(s.dir), "-")
			if to.logs[name] == nil {
				if err := t.repairBucket(s, name, to); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// lockSource locks the damaged directory. It takes no lock if the marker is missing, because then
// no process can open the directory, or if locking is not permitted, for example in a read-only
// backup.
func (t *tool) lockSource() (io.Closer, error) {
	if _, err := readFile(t.fsys, markerPath(t.dir), maxMarker); !errors.Is(err, fs.ErrNotExist) {
		if lock, err := lockDir(t.dir, &Options{FS: t.fsys}); err == nil || errors.Is(err, store.ErrLocked) {
			return lock, err
		}
	}
	return io.NopCloser(nil), nil
}

// create creates a directory of buckets and calls fill to write them. The directory is locked until
// create returns, and gets its marker after fill has succeeded.
func (t *tool) create(dir, op string, fill func(to *Backend) error) error {
	d, dir, err := openDisk(dir, Options{FS: t.fsys, Sync: SyncNever()})
	if err != nil {
		return err
	}
	if rel, err := filepath.Rel(t.dir, dir); t.dir != "" && err == nil && rel != "." && !strings.HasPrefix(rel, "..") {
		return fmt.Errorf("%s into %s: it is inside of %s", op, dir, t.dir)
	}
	if err := t.checkEmpty(dir); err != nil {
		return fmt.Errorf("%s into %s: %w", op, dir, err)
	}
	if err := makeDirs(t.fsys, dir); err != nil {
		return err
	}
	lock, err := lockDir(dir, d.opts)
	if err != nil {
		return err
	}
	if err := t.checkEmpty(dir); err != nil { // another process may have created it first
		return errors.Join(fmt.Errorf("%s into %s: %w", op, dir, err), lock.Close())
	}
	to := &Backend{disk: d, dir: dir, logs: map[string]*log{}}
	err = fill(to)
	if err = errors.Join(err, to.Close()); err == nil {
		if lock, err = newMarker(dir, d.opts, lock); lock == nil {
			return err
		}
	}
	if err != nil {
		err = errors.Join(err, t.empty(dir))
	}
	return errors.Join(err, lock.Close())
}

// checkEmpty returns an error unless a directory is empty or does not exist.
func (t *tool) checkEmpty(dir string) error {
	err := checkMarker(t.fsys, dir)
	switch {
	case errors.Is(err, errEmpty), errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil, errors.Is(err, store.ErrNoDatabase), isDamage(err):
		return fmt.Errorf("%w: the directory is not empty", fs.ErrExist)
	}
	return err
}

// empty removes everything that create has written. First it empties the marker, so that the rest
// cannot be opened. It removes the marker last: from then on another process can use the directory.
func (t *tool) empty(dir string) error {
	marker := markerPath(dir)
	if err := withFile(t.fsys.Create, marker, vfs.File.Sync); err != nil { // the same file, which is locked
		return err
	}
	buckets, err := bucketDirs(t.fsys, dir)
	for _, bucket := range buckets {
		err = errors.Join(err, removeBucket(t.fsys, bucket))
	}
	_ = removeIfExists(t.fsys, filepath.Join(dir, settleName)) // readers ignore it
	return errors.Join(err, t.fsys.Remove(marker))
}

// repairBucket copies the intact records of a bucket.
func (t *tool) repairBucket(s *survey, name string, to *Backend) error {
	report := BucketReport{Bucket: name, Newest: s.newest}
	if to.logs[name] != nil || !format.ValidName(name) {
		t.damaged(name, errTwice(s.dir, name))
		return nil
	}
	created, err := to.Create(report.Bucket, t.chooseConfig(s, &report))
	if err != nil {
		return err
	}
	l := created.(*log)
	if err := t.copyRecords(s.found, l, &report); err != nil {
		return err
	}
	if err := l.Close(); err != nil {
		return err
	}
	report.Segments = len(l.manifest.Segments)
	t.report.Buckets = append(t.report.Buckets, report)
	return l.configure(func(m *format.Manifest) { m.Newest = max(m.Newest, report.Newest) })
}

// chooseConfig returns the configuration of a bucket, an older one from a segment, or the default.
func (t *tool) chooseConfig(s *survey, report *BucketReport) []byte {
	valid := func(config []byte) bool {
		return t.opts.CheckConfig == nil || t.opts.CheckConfig(report.Bucket, config) == nil
	}
	if s.manifest != nil && valid(s.manifest.Config) {
		return s.manifest.Config
	}
	var earlier []byte
	report.ConfigFrom = "default"
	if s.configFrom != "" && valid(s.config) {
		earlier, report.ConfigFrom = s.config, s.configFrom
	}
	if t.opts.DefaultConfig == nil {
		return earlier
	}
	return t.opts.DefaultConfig(report.Bucket, earlier)
}

// copyRecords appends records to a log.
func (t *tool) copyRecords(records []found, l *log, report *BucketReport) error {
	var batch []store.Record
	size := 0
	for i, r := range records {
		rec, err := r.read()
		if isDamage(err) { // it was intact in the first pass, so the disk is failing
			t.damaged(report.Bucket, err, Revisions{r.revision, r.revision})
		} else if err != nil {
			return err
		} else {
			batch = append(batch, rec)
			size += rec.Len()
			report.Revisions++
			report.Bytes += r.bytes()
		}
		if size >= compactedFrame || i == len(records)-1 {
			if err := l.Append(batch, nil); err != nil {
				return err
			}
			batch, size = batch[:0], 0
		}
	}
	return nil
}
