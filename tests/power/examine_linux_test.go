package power

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/kvtest"
)

// errIncomplete means that a place was still being created, and cannot be mistaken for a complete
// one.
var errIncomplete = errors.New("incomplete")

// Examine returns the contents of all complete places on the disk, and continues to use them. If the
// sync policy was weak, the repository can have writes that the database has lost.
func (*server) Examine(weak bool, places *map[string]contents) error {
	entries, err := os.ReadDir(".")
	if err != nil {
		return err
	}
	for _, entry := range entries {
		var found contents
		name := entry.Name()
		switch {
		case name == database:
			found, err = examineDatabase()
		case name == repository:
			found, err = examineRepository()
		case filepath.Ext(name) == ".copy":
			found, err = examineCopy(name)
		case filepath.Ext(name) == ".tar":
			found, err = readBackup(name, time.Time{})
		case filepath.Ext(name) == ".jsonl":
			found, err = readExport(name)
		default:
			continue
		}
		if err == nil {
			(*places)[name] = found
		} else if !errors.Is(err, errIncomplete) {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return continueToWrite(weak)
}

// examineDatabase requires that the directory verifies, and that readers and the next writer agree.
func examineDatabase() (contents, error) {
	if err := verify(database); errors.Is(err, kv.ErrNoDatabase) {
		return nil, errIncomplete
	} else if err != nil {
		return nil, err
	}
	found, err := readAndClose(kv.OpenReadOnly(database))
	if err != nil {
		return nil, fmt.Errorf("reader: %w", err)
	}
	if err := checkKeyTables(); err != nil {
		return nil, fmt.Errorf("reader on demand: %w", err)
	}
	recovered, err := readAndClose(kv.Open(database))
	if err != nil {
		return nil, fmt.Errorf("writer: %w", err)
	}
	if !maps.Equal(found, recovered) {
		return nil, fmt.Errorf("a reader finds %q, but the writer %q", found, recovered)
	}
	return found, nil
}

// checkKeyTables compares lookups in key tables, which are not synced, with those in loaded buckets.
func checkKeyTables() error {
	loaded, err := kv.OpenReadOnly(database)
	if err != nil {
		return err
	}
	defer loaded.Close()
	onDemand, err := kv.OpenReadOnly(database, kv.LoadOnDemand(), kv.SegmentSize(smallSegments))
	if err != nil {
		return err
	}
	defer onDemand.Close()
	for _, bucket := range buckets {
		for _, key := range []string{"a", "b", "c", "a.b", "a.c", "a.b.c"} { // those of a generator
			op := kvtest.Op{Do: "get", Bucket: bucket, Key: key}
			if want, got := kvtest.NewEngine(loaded).Do(op), kvtest.NewEngine(onDemand).Do(op); got != want {
				return fmt.Errorf("%v: %.80q instead of %.80q", op, got, want)
			}
		}
	}
	return nil
}

// examineRepository reads the oldest point, and returns the newest.
func examineRepository() (contents, error) {
	points, err := kvbackup.Points(ctx, repository)
	if err != nil && !isEmpty(repository) {
		return nil, err
	}
	if len(points) == 0 {
		return nil, errIncomplete
	}
	if _, err := readBackup(repository, points[0]); err != nil {
		return nil, fmt.Errorf("oldest point: %w", err)
	}
	return readBackup(repository, time.Time{})
}

func examineCopy(dir string) (contents, error) {
	if isEmpty(dir) {
		return nil, errIncomplete
	}
	db, err := kv.Open(dir)
	if err != nil {
		return nil, errIncomplete
	}
	found, err := readAndClose(db, nil)
	return found, errors.Join(err, verify(dir))
}

// continueToWrite requires that each bucket accepts a write, and that the backup continues.
func continueToWrite(weak bool) error {
	db, err := kv.Open(database)
	if err != nil {
		return err
	}
	defer db.Close()
	if err := continueBackup(db, weak); err != nil {
		return fmt.Errorf("next point: %w", err)
	}
	names, err := db.BucketNames(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		op := kvtest.Op{Do: "purge", Bucket: name, Key: "next"} // a full bucket accepts it too
		if answer := kvtest.NewEngine(db).Do(op); answer != "ok" {
			return fmt.Errorf("%v: %s", op, answer)
		}
	}
	return errors.Join(db.Close(), verify(database))
}

func continueBackup(db *kv.DB, weak bool) error {
	var warnings []error
	warn := func(err error) { warnings = append(warnings, err) }
	backup, err := kvbackup.Start(db, repository, kvbackup.Options{Keep: time.Hour, Every: time.Hour, OnError: warn})
	if err != nil {
		return err
	}
	if err := backup.Close(); err != nil { // it saves a point
		return err
	}
	warnings = slices.DeleteFunc(warnings, func(err error) bool { return weak && errors.Is(err, kvbackup.ErrReplaced) })
	_, err = readBackup(repository, time.Time{})
	return errors.Join(append(warnings, err)...)
}

func isEmpty(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err == nil && len(entries) == 0
}

func verify(dir string) error {
	report, err := kv.Verify(ctx, dir, nil)
	if err != nil {
		return err
	}
	return report.Err()
}

func readBackup(path string, at time.Time) (contents, error) {
	db, _, err := kvbackup.Open(ctx, path, at)
	return readAndClose(db, err)
}

func readExport(path string) (contents, error) {
	export, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	db := kv.New()
	_, err = db.Import(ctx, bytes.NewReader(export))
	return readAndClose(db, err)
}

// readAndClose takes the results of a function that opens a database.
func readAndClose(db *kv.DB, err error) (contents, error) {
	if err != nil {
		return nil, err
	}
	found, err := contentsOf(db)
	return found, errors.Join(err, db.Close())
}

func contentsOf(db *kv.DB) (contents, error) {
	names, err := db.BucketNames(ctx)
	if err != nil {
		return nil, err
	}
	found := contents{}
	for _, name := range names {
		b, err := db.Bucket(ctx, name)
		if err != nil {
			return nil, err
		}
		status, err := b.Status(ctx)
		if err != nil {
			return nil, err
		}
		found[name] = summary(kvtest.NewEngine(db), name, status.Newest)
	}
	return found, nil
}
