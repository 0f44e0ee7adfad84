package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/expiry"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/natsstore"
	repo "github.com/revkv/kv/internal/repository"
	"github.com/revkv/kv/internal/subject"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// Commands that only read take any copy of a bucket as --dir. This file tells the kinds apart.
// backup_source.go opens those that revkv has written, and serverstore.go those of a NATS server.

// A dirKind is what a name such as that of --dir stands for.
type dirKind int

const (
	databaseKind dirKind = iota // or nothing that the command knows
	archiveKind
	repositoryKind
	serverBackupKind
	serverStoreKind
)

func kindOf(name string) dirKind {
	switch {
	case isServerBackup(name):
		return serverBackupKind
	case exists(filepath.Join(name, format.MarkerName)):
		return databaseKind
	}
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return databaseKind
	case !info.IsDir():
		return archiveKind
	case repo.Is(name):
		return repositoryKind
	case natsstore.Is(name):
		return serverStoreKind
	}
	return databaseKind
}

func (k dirKind) isOwnBackup() bool { return k == archiveKind || k == repositoryKind }
func (k dirKind) isOfServer() bool  { return k == serverBackupKind || k == serverStoreKind }

// isRefusedAtOnce reports whether a command that needs a live database fails before it reads the
// copy. The backup of a server is refused only at a write, so that a dry run or a single point
// works there.
func (k dirKind) isRefusedAtOnce() bool { return k != databaseKind && k != serverBackupKind }

func (k dirKind) String() string {
	return [...]string{
		databaseKind:     "a database",
		archiveKind:      "a backup archive",
		repositoryKind:   "a backup repository",
		serverBackupKind: "the backup of a server",
		serverStoreKind:  "the store of a server",
	}[k]
}

// dirKind returns the kind of the directory of the command. A server counts as a database.
func (a *app) dirKind() dirKind {
	if a.onServer() {
		return databaseKind
	}
	return kindOf(a.where())
}

// readOnlyError says how to get a database from a copy.
func readOnlyError(name string, kind dirKind) error {
	switch kind {
	case archiveKind:
		return fmt.Errorf("%s is a file, and not a directory\nIf it is a backup, it can only be read. To change its buckets: "+
			"kv restore %s --dir <new directory>", name, quoted(name))
	case repositoryKind:
		return fmt.Errorf("%s is %v, and can only be read\nTo change its buckets: kv restore %s --dir <new directory>", name, kind, quoted(name))
	case serverBackupKind:
		return fmt.Errorf("%s is %v, and can only be read\nTo change its bucket: kv import %s --dir <new directory>", name, kind, quoted(name))
	}
	return fmt.Errorf("%s is %v, and can only be read\nTo change its buckets: kv import %s --dir <new directory>", name, kind, quoted(name))
}

// onlyReads reports whether the run never writes to --dir. A completion starts no command.
func (a *app) onlyReads() bool { return a.words == nil || a.traits.readOnly }

// A copyReader reads copies for one command, and prints what the user must know about them. Set its
// fields before a copy is opened.
type copyReader struct {
	point           *moment.Moment // of a repository; nil for the newest
	ignoreTTL       bool           // --ignore-ttl
	offersIgnoreTTL bool           // the command has that flag

	// wants selects the keys that the command reads, or is nil for all. Reads of the past need all,
	// because they take a missing revision for a trimmed one.
	wants func(key string) bool
	// wantsForeign means that the pattern is valid only in a bucket that has some key of another
	// client.
	wantsForeign bool

	// collect receives the records in the files of a server, which then stay out of the bucket. It
	// can be nil.
	collect func(r *store.Record, ttl time.Duration)

	// onUnreadable receives the error of a bucket that is left out. If it is nil, the command fails.
	onUnreadable func(error)

	// movesSettings means that the command copies the settings of a bucket, so lost ones are reported.
	movesSettings bool

	task     *task
	target   target
	verified expiry.Earliest // see verifying
	notes    []string        // see noteOnCopy
}

// A target is the directory or server of the command, as far as messages depend on it.
type target interface {
	// onServer reports whether it is a server.
	onServer() bool
	// command returns a command line that applies to it.
	command(words ...string) string
}

// newCopyReader returns a reader of all keys, whose temporary files last until the end of t.
func newCopyReader(t *task, to target) *copyReader { return &copyReader{task: t, target: to} }

// allNotes returns what noteOnCopy has printed.
func (r *copyReader) allNotes() []string { return r.notes }

// noteOnCopy prints what a reader must know about a copy, and keeps it for the page.
func (r *copyReader) noteOnCopy(format string, args ...any) {
	note := fmt.Sprintf(format, args...)
	r.notes = append(r.notes, note)
	r.task.ui.Remarkf("%s", note)
}

func (r *copyReader) wantsKey(key string) bool { return r.wants == nil || r.wants(key) }

// leaveOut passes the error of some buckets to onUnreadable. Without that, it returns the error.
func (r *copyReader) leaveOut(err error) error {
	if err == nil || r.onUnreadable == nil {
		return err
	}
	r.onUnreadable(err)
	return nil
}

// selectKeys limits the reading of a copy to the keys that match a pattern and --prefix. Call it
// before the directory is opened.
func (a *app) selectKeys(pattern string) {
	if pattern == ">" && a.prefix == "" {
		return
	}
	_, invalid := subject.Parse(pattern)
	a.copy.wantsForeign = invalid != ""
	isKey := !hasWildcardToken(pattern)
	a.copy.wants = func(key string) bool {
		return strings.HasPrefix(key, a.prefix) && (key == pattern || !isKey && subject.Match(pattern, key))
	}
}

// unpacksSelection reports whether only the selected keys of a copy are unpacked. The backup of a
// server is unpacked whole, so it shows what its import would create.
func (r *copyReader) unpacksSelection(name string) bool {
	return kindOf(name) == serverStoreKind && !r.wantsForeign
}

// choosePoint consumes a time of --at if the directory is a repository, where it selects the point.
func (a *app) choosePoint(at *optional[moment.Moment]) {
	if at.given && !at.value.Time.IsZero() && a.dirKind() == repositoryKind {
		a.copy.point = &at.value
		at.given = false
	}
}
