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
	name  string // as on the command line
	title string // for messages

	point *repo.Point // or nil
	file  *stableFile // of an archive that is read in place, or nil

	// expiring has the keys of a temporary copy whose newest revision is a value with a deadline. The
	// copy forgets them once they have expired.
	expiring map[string]bool
}

// findBackup opens a backup. at can select the point of a repository.
func (a *app) findBackup(name string, at *optional[moment.Moment]) (source backupSource, err error) {
	source = backupSource{name: name, title: name}
	source.point, err = a.findPoint(name, at)
	switch {
	case err != nil:
		return source, err
	case source.point != nil:
		source.Archive = source.point.SectionReader
		source.title = "the backup of " + ui.ExactTime(source.point.Time)
		return source, a.checkCurrent(source.point)
	case name == stdio:
		source.title = "the backup"
	case kindOf(name).isOfServer():
		source.expiring = map[string]bool{}
		source.Dir, err = a.unpackBuckets(name, seam.ImportOptions{OnRecord: source.trackExpiry})
		return source, err
	case isDirectory(name):
		source.Dir = name
		return source, nil
	}
	source.Archive, source.file, err = a.openArchive(name)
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

// readBackup opens an archive or a point as the database of the command, and calls f.
func (a *app) readBackup(name string, f func(*kv.DB) error, opts ...kv.OpenOption) error {
	source, err := a.findBackup(name, &a.copy.point)
	if err != nil {
		return err
	}
	if source.point != nil {
		a.noteOnCopy("Reading %s", source.title)
	}
	if source.point != nil && a.bucket == "" {
		if err := a.copy.leaveOut(repo.PartialError(source.point.Stale)); err != nil {
			return err
		}
	}
	db, err := a.mount(source, opts...)
	if err != nil {
		return source.unlessModified(source.explain(err))
	}
	defer db.Close() // it is only read
	return source.unlessModified(f(db))
}

// mount verifies the bucket of the command in a backup, or all if it names none, and opens them for
// reading.
func (a *app) mount(source backupSource, opts ...kv.OpenOption) (*kv.DB, error) {
	fsys, dir, err := seam.MountBucket(a.verifying(), source.Backup, a.bucket, a.laterProgress("verify"))
	if err != nil {
		return nil, err
	}
	if !a.copy.ignoreTTL {
		a.noteExpiredIn(source.name, fsys, dir)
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
func (a *app) openArchive(name string) (*io.SectionReader, *stableFile, error) {
	in, err := a.open("read", name)
	if err != nil {
		return nil, nil, err
	}
	if in.canBeReadInPlace(name) {
		return io.NewSectionReader(in.file.file, 0, in.file.opened.Size()), in.file, nil
	}
	file, err := a.temporaryFile()
	if err != nil {
		return nil, nil, err
	}
	return io.NewSectionReader(&spool{source: in, file: file}, 0, math.MaxInt64), nil, nil
}

// unlessModified returns err, unless an archive was modified while it was read in place. What has
// been read may then differ from what was verified.
func (s backupSource) unlessModified(err error) error {
	if s.file != nil && s.file.isModifiedSince(s.file.opened) {
		return inFile(s.name, errFileChanged)
	}
	return err
}

// laterProgress returns a function that updates a progress bar. The bar replaces the present one at
// the first call.
func (a *app) laterProgress(label string) func(done, total int64) {
	var bar *ui.Progress
	return func(done, total int64) {
		if bar == nil {
			bar = new(a.ui.Progress(label, total))
		}
		bar.Set(done, total)
	}
}
