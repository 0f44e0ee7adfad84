package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/expiry"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/repository"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// A backupSource is an archive, a point of a repository or a database directory, which are read in
// place, or the temporary copy of a server's files.
type backupSource struct {
	seam.Backup
	name   string // as on the command line
	title  string // for messages
	bucket string // the one that is read, or "" for all

	point *repo.Point // or nil
	file  *stableFile // of an archive that is read in place, or nil

	// expiring has the keys of a temporary copy whose newest revision is a value with a deadline. The
	// copy forgets them once they have expired.
	expiring map[string]bool
}

// findBackup opens a backup for one bucket, or for all if that is "". Unless at is nil, it selects
// the point of a repository.
func (r *copyReader) findBackup(name, bucket string, at *moment.Moment) (source backupSource, err error) {
	source = backupSource{name: name, title: name, bucket: bucket}
	source.point, err = r.findPoint(name, at)
	switch {
	case err != nil:
		return source, err
	case source.point != nil:
		source.Archive = source.point.SectionReader
		source.title = "the backup of " + ui.ExactTime(source.point.Time)
		return source, checkCurrent(source.point, bucket)
	case name == stdio:
		source.title = "the backup"
	case kindOf(name).isOfServer():
		source.expiring = map[string]bool{}
		source.Dir, err = r.unpackBuckets(name, bucket, seam.ImportOptions{OnRecord: source.trackExpiry})
		return source, err
	case isDirectory(name):
		source.Dir = name
		return source, nil
	}
	source.Archive, source.file, err = r.task.openArchive(name)
	return source, err
}

func (s backupSource) trackExpiry(r *store.Record, ttl time.Duration) {
	if r.Operation.Kind() == store.Put && !expiry.Deadline(r, ttl).IsZero() {
		s.expiring[r.Key] = true
	} else {
		delete(s.expiring, r.Key)
	}
}

// spareExpired drops the changes of keys that the temporary copy has lost by expiry, which would
// delete them. It returns those of the keys that have a value.
func (s backupSource) spareExpired(changes []kv.Change) (kept []kv.Change, renewed []string) {
	if len(s.expiring) == 0 {
		return changes, nil
	}
	for _, c := range changes {
		switch {
		case !s.expiring[c.Now.Key], c.Before.Operation == kv.Put:
			kept = append(kept, c)
		case c.Now.Operation == kv.Put:
			renewed = append(renewed, c.Now.Key)
		}
	}
	return kept, renewed
}

// readBackup opens an archive or a point as a database, and calls f. The bucket is as in findBackup.
func (r *copyReader) readBackup(name, bucket string, f func(*kv.DB) error, opts ...kv.OpenOption) error {
	source, err := r.findBackup(name, bucket, r.point)
	if err != nil {
		return err
	}
	if source.point != nil {
		r.noteOnCopy("Reading %s", source.title)
	}
	if source.point != nil && bucket == "" {
		if err := r.leaveOut(repo.PartialError(source.point.Stale)); err != nil {
			return err
		}
	}
	db, err := r.mount(source, opts...)
	if err != nil {
		return source.unlessModified(source.explain(err))
	}
	defer db.Close() // it is only read
	return source.unlessModified(f(db))
}

// mount verifies the selected buckets of a backup, and opens them for reading.
func (r *copyReader) mount(source backupSource, opts ...kv.OpenOption) (*kv.DB, error) {
	fsys, dir, err := seam.MountBucket(r.verifying(), source.Backup, source.bucket, r.task.ui.LaterProgress("verify"))
	if err != nil {
		return nil, err
	}
	if !r.ignoreTTL {
		r.noteExpiredIn(source.name, source.bucket, fsys, dir)
		return kv.OpenReadOnly(dir, append(opts, kv.FileSystem(fsys), kv.LoadOnDemand())...)
	}
	files, err := filestore.Open(dir, filestore.Options{FS: fsys, ReadOnly: true})
	if err != nil {
		return nil, err
	}
	return kv.OpenBackend(expiry.Ignoring(files))
}

// explain returns the error for a backup that cannot be opened. It does not wrap errors whose usual
// advice would concern the directory of the command.
func (s backupSource) explain(err error) error {
	reason := strings.TrimPrefix(err.Error(), "kv: open backup: ")
	switch {
	case s.point != nil:
		return repositoryError(s.name, err)
	case errors.Is(err, kv.ErrCorrupt) && s.Dir != "":
		return fmt.Errorf("%s is corrupt, or a crash has interrupted a write: %s\n"+
			"Nothing was changed. To use what is intact, even older values, take this copy: kv repair --dir %s <new-directory>",
			s.title, reason, quoted(s.name))
	case errors.Is(err, kv.ErrCorrupt):
		return fmt.Errorf("%s is corrupt, or was not written by \"kv backup\": %s\nNothing was changed.", s.title, reason)
	case errors.Is(err, kv.ErrNoDatabase):
		return fmt.Errorf("%s is not a backup: %s", s.title, reason)
	}
	return err
}

// openArchive opens an archive for random access, and returns its file if it is read in place. It
// copies standard input, pipes and compressed input to a temporary file, but only as far as they are
// read. Their size is then unknown.
func (t *task) openArchive(name string) (*io.SectionReader, *stableFile, error) {
	in, err := t.open("read", name)
	if err != nil {
		return nil, nil, err
	}
	if in.canBeReadInPlace(name) {
		return io.NewSectionReader(in.file.file, 0, in.file.opened.Size()), in.file, nil
	}
	file, err := t.temporaryFile()
	if err != nil {
		return nil, nil, err
	}
	return io.NewSectionReader(&spool{source: in, file: file}, 0, math.MaxInt64), nil, nil
}

// unlessModified returns err, unless an archive was modified while it was read in place. What has
// been read may then differ from what was verified.
func (s backupSource) unlessModified(err error) error {
	if s.file != nil && s.file.isModified() {
		return inFile(s.name, errFileChanged)
	}
	return err
}
