package copies

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/expiry"
	"github.com/revkv/kv/cmd/kv/internal/input"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/repository"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// A Backup is an archive, a point of a repository or a database directory, which are read in
// place, or the temporary copy of a server's files.
type Backup struct {
	seam.Backup
	name   string // as on the command line
	Title  string // for messages
	bucket string // the one that is read, or "" for all

	point *repo.Point       // or nil
	File  *input.StableFile // of an archive that is read in place, or nil

	// expiring has the keys of a temporary copy whose newest revision is a value with a deadline. The
	// copy forgets them once they have expired.
	expiring map[string]bool
}

// FindBackup opens a backup for one bucket, or for all if that is "". Unless at is nil, it selects
// the point of a repository.
func (r *Reader) FindBackup(name, bucket string, at *moment.Moment) (source Backup, err error) {
	source = Backup{name: name, Title: name, bucket: bucket}
	source.point, err = r.FindPoint(name, at)
	switch {
	case err != nil:
		return source, err
	case source.point != nil:
		source.Archive = source.point.SectionReader
		source.Title = "the backup of " + ui.ExactTime(source.point.Time)
		return source, checkCurrent(source.point, bucket)
	case name == paths.Stdio:
		source.Title = "the backup"
	case KindOf(name).isOfServer():
		source.expiring = map[string]bool{}
		source.Dir, err = r.UnpackBuckets(name, bucket, seam.ImportOptions{OnRecord: source.trackExpiry})
		return source, err
	case paths.IsDirectory(name):
		source.Dir = name
		return source, nil
	}
	source.Archive, source.File, err = input.OpenArchive(r.task, name)
	return source, err
}

// Saved returns the time of the point, or the zero time if the backup is no repository.
func (s Backup) Saved() time.Time {
	if s.point == nil {
		return time.Time{}
	}
	return s.point.Time
}

// Rewound returns an archive or a point that is read from its start, independently of s.
func (s Backup) Rewound() Backup {
	s.Archive = io.NewSectionReader(s.Archive.Outer())
	return s
}

func (s Backup) trackExpiry(r *store.Record, ttl time.Duration) {
	if r.Operation.Kind() == store.Put && !expiry.Deadline(r, ttl).IsZero() {
		s.expiring[r.Key] = true
	} else {
		delete(s.expiring, r.Key)
	}
}

// WithoutExpired drops the changes of keys that the temporary copy has lost by expiry, which would
// delete them. It returns those of the keys that have a value.
func (s Backup) WithoutExpired(changes []kv.Change) (kept []kv.Change, renewed []string) {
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

// ReadBackup opens an archive or a point as a database, and calls f. The bucket is as in
// FindBackup.
func (r *Reader) ReadBackup(name, bucket string, f func(*kv.DB) error, opts ...kv.OpenOption) error {
	source, err := r.FindBackup(name, bucket, r.Point)
	if err != nil {
		return err
	}
	if source.point != nil {
		r.Notef("Reading %s", source.Title)
	}
	if source.point != nil && bucket == "" {
		if err := r.leaveOut(repo.PartialError(source.point.Stale)); err != nil {
			return err
		}
	}
	db, err := r.Mount(source, opts...)
	if err != nil {
		return source.UnlessModified(source.Explain(err))
	}
	defer db.Close() // it is only read
	return source.UnlessModified(f(db))
}

// Mount verifies the selected buckets of a backup, and opens them for reading.
func (r *Reader) Mount(source Backup, opts ...kv.OpenOption) (*kv.DB, error) {
	fsys, dir, err := seam.MountBucket(r.Verifying(), source.Backup, source.bucket, r.task.UI.LaterProgress("verify"))
	if err != nil {
		return nil, err
	}
	if !r.IgnoreTTL {
		r.NoteExpiredIn(source.name, source.bucket, fsys, dir)
		return kv.OpenReadOnly(dir, append(opts, kv.FileSystem(fsys), kv.LoadOnDemand())...)
	}
	files, err := filestore.Open(dir, filestore.Options{FS: fsys, ReadOnly: true})
	if err != nil {
		return nil, err
	}
	return kv.OpenBackend(expiry.Ignoring(files))
}

// Explain returns the error for a backup that cannot be opened. It does not wrap errors whose usual
// advice would concern the directory of the command.
func (s Backup) Explain(err error) error {
	if volume := VolumeError(s.name); volume != nil {
		return volume
	}
	if s.Archive != nil && s.point == nil {
		if export := ExportError(s.name, s.Archive); export != nil {
			return export
		}
	}
	reason := strings.TrimPrefix(err.Error(), "kv: open backup: ")
	switch {
	case s.point != nil:
		return RepositoryError(s.name, err)
	case errors.Is(err, kv.ErrCorrupt) && s.Dir != "":
		return fmt.Errorf("%s is corrupt, or a crash has interrupted a write: %s\n"+
			"Nothing was changed. To use what is intact, even older values, take this copy: kv repair --dir %s <new-directory>",
			s.Title, reason, ui.Quoted(s.name))
	case errors.Is(err, kv.ErrCorrupt):
		return fmt.Errorf("%s is corrupt, or was not written by \"kv backup\": %s\nNothing was changed.", s.Title, reason)
	case errors.Is(err, kv.ErrNoDatabase):
		return fmt.Errorf("%s is not a backup: %s", s.Title, reason)
	}
	return err
}

// UnlessModified returns err, unless an archive was modified while it was read in place. What has
// been read may then differ from what was verified.
func (s Backup) UnlessModified(err error) error {
	if s.File != nil && s.File.IsModified() {
		return input.InFile(s.name, input.ErrFileChanged)
	}
	return err
}
