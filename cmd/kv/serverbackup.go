package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/page"
	"github.com/revkv/kv/cmd/kv/internal/place"
	"github.com/revkv/kv/natskv"
)

// serverBackup reports whether a file is part of a backup that "nats backup stream" has written, or its directory.
func serverBackup(name string) (dir string, ok bool) {
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return name, true
	}
	return filepath.Dir(name), strings.HasSuffix(name, ".s2") || filepath.Base(name) == "backup.json"
}

// isServerBackup reports whether "nats backup stream" has written a directory.
func isServerBackup(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "backup.json"))
	return err == nil
}

// importBackup creates a bucket from a backup.
func (a *app) importBackup(ctx context.Context, as, dir string, asJSON bool) error {
	return a.writeDirectory(true, func(db *kv.DB) error {
		b, err := natskv.ImportBackup(ctx, db, as, dir)
		if inside, _ := filepath.Glob(filepath.Join(dir, "*", "backup.json")); err != nil && len(inside) > 0 { // of an account
			return hint(err, "It has backups of other streams, for example: %s", a.command("import", quoted(filepath.Dir(inside[0]))))
		}
		if err != nil {
			return importAdvice(damagedBackup(err))
		}
		return a.showInfo(ctx, place.Local{Bucket: b}, asJSON)
	})
}

// unpack copies the bucket of a backup to a temporary directory, which the caller removes.
func (a *app) unpack(dir string) (temporary string, err error) {
	if temporary, err = os.MkdirTemp("", "kv-backup-*"); err != nil {
		return "", err
	}
	err = writeTo(temporary, func(db *kv.DB) error {
		_, err := natskv.ImportBackup(a.ctx, db, "", dir)
		return err
	}, kv.SyncNever())
	if err != nil {
		return "", errors.Join(damagedBackup(err), os.RemoveAll(temporary))
	}
	return temporary, nil
}

// damagedBackup returns the error of a damaged backup as one that is not about a directory of buckets.
func damagedBackup(err error) error {
	if errors.Is(err, kv.ErrCorrupt) || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the backup is damaged or not complete: %v", err)
	}
	return err
}

// unpacked calls f with a directory. If that is a backup, it is unpacked for f.
func (a *app) unpacked(dir string, f func(dir string) error) error {
	if !isServerBackup(dir) {
		return f(dir)
	}
	temporary, err := a.unpack(dir)
	if err != nil {
		return err
	}
	return errors.Join(f(temporary), os.RemoveAll(temporary))
}

// onlyRead returns the error of a command that writes to a backup.
func onlyRead(dir string) error {
	return fmt.Errorf("%s is the backup of a server, and can only be read\nTo change its bucket: kv import %s --dir <new directory>", dir, quoted(dir))
}

// A backupSource shows a backup in the browser.
type backupSource struct {
	page.Source
	dir, temporary string
}

// openBackup returns the bucket of a backup for the page.
func (a *app) openBackup(dir string) (page.Source, error) {
	temporary, err := a.unpack(dir)
	if err != nil {
		return nil, err
	}
	source, err := page.OpenDirectory(temporary)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(temporary))
	}
	return &backupSource{source, dir, temporary}, nil
}

func (s *backupSource) Name() string  { return s.dir }
func (s *backupSource) Locked() error { return errors.New("it is the backup of a server") }
func (s *backupSource) Close() error  { return errors.Join(s.Source.Close(), os.RemoveAll(s.temporary)) }

func (s *backupSource) Write(func(place.Place) error) error { return onlyRead(s.dir) }

// exportBackup writes the bucket of a backup to a temporary file, as "kv export" does.
func (a *app) exportBackup(dir string) (name string, err error) {
	file, err := os.CreateTemp("", "kv-backup-*")
	if err != nil {
		return "", err
	}
	err = a.readFiles(dir, func(db *kv.DB) error {
		buckets, err := db.Buckets(a.ctx)
		if err != nil {
			return err
		}
		b, err := db.Bucket(a.ctx, buckets[0].Config.Bucket)
		if err != nil {
			return err
		}
		return b.Export(a.ctx, file)
	})
	if err = errors.Join(err, file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}
