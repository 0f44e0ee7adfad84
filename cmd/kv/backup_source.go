package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/seam"
)

// A backupSource is an archive, a database directory or a point of a repository, read in place.
type backupSource struct {
	seam.Backup
	name  string // as on the command line
	title string // for messages

	isPoint bool
}

// findBackup opens the backup of "kv revert --from".
func (a *app) findBackup(name string, at *optional[moment.Moment]) (source backupSource, err error) {
	source = backupSource{name: name, title: name}
	point, err := a.findPoint(name, at)
	switch {
	case err != nil:
		return source, err
	case point != nil:
		source.Archive = point.SectionReader
		source.title = "the backup of " + ui.ExactTime(point.Time)
		source.isPoint = true
		return source, a.checkCurrent(point)
	case name == stdio:
		source.title = "the backup"
	case isServerBackup(name):
		return source, fmt.Errorf("%s is the backup of a server\nImport it first: kv import %s --dir <new-directory>", name, quoted(name))
	case isDirectory(name):
		source.Dir = name
		return source, nil
	}
	source.Archive, err = a.openSeekable(name)
	return source, err
}

// explain returns the error for a backup that cannot be opened. It does not wrap errors whose usual
// advice would concern the directory of the command.
func (s backupSource) explain(err error) error {
	reason := strings.TrimPrefix(err.Error(), "kv: open backup: ")
	switch {
	case s.isPoint:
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

// openSeekable opens an archive for random access. It copies pipes and compressed input to a
// temporary file, but only as far as they are read. Their size is then unknown.
func (a *app) openSeekable(name string) (*io.SectionReader, error) {
	content, file, err := a.open("read", name)
	if err != nil {
		return nil, err
	}
	if file == nil {
		file, err = a.temporaryFile()
		if err != nil {
			return nil, err
		}
		return io.NewSectionReader(&spool{source: content, file: file}, 0, math.MaxInt64), nil
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	return io.NewSectionReader(file, 0, size), nil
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
