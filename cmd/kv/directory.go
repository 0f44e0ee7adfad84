package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/revkv/kv"
)

// dir returns the directory of the buckets, as the help describes it.
func (a *app) dir() (string, error) {
	home, noHome := os.UserHomeDir()
	for _, dir := range []string{a.directory, os.Getenv("KV_DIR")} {
		if below, ok := strings.CutPrefix(dir, "~/"); ok && noHome == nil { // shells leave it in --dir=~/buckets
			return filepath.Join(home, below), nil
		}
		if dir != "" {
			return filepath.Abs(dir)
		}
	}
	variable := "XDG_DATA_HOME"
	if runtime.GOOS == "windows" {
		variable = "LocalAppData"
	}
	if base := os.Getenv(variable); base != "" {
		return filepath.Join(base, "kv"), nil
	}
	if noHome != nil {
		return "", fmt.Errorf("no default directory, set --dir or KV_DIR: %w", noHome)
	}
	return filepath.Join(home, ".local", "share", "kv"), nil
}

// isDirectory reports whether there is a directory of that name.
func isDirectory(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// exists reports whether there is a file or a directory of that name.
func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// hasBuckets reports whether there are buckets in the directory, even if it has lost its marker.
func (a *app) hasBuckets() bool {
	manifests, _ := filepath.Glob(filepath.Join(a.where(), "[0-9]*-*", "MANIFEST")) // an invalid pattern has none
	return len(manifests) > 0
}

// files returns the directory for a command that works on files, and so not on a server. The backup of a server is unpacked
// for reading.
func (a *app) files(how access) (string, error) {
	if url := a.url(); url != "" {
		return "", usagef("the command works on files, and not on the server %s: name a directory with --dir", address(url))
	}
	dir, err := a.dir()
	if err != nil {
		return "", err
	}
	switch _, err := os.Stat(dir); {
	case errors.Is(err, fs.ErrNotExist) && how != creating:
		return "", fmt.Errorf("%w %s, \"%s\" creates it", errNoDirectory, dir, a.command("add"))
	case !isServerBackup(dir):
		return dir, nil
	case how != reading:
		return "", fmt.Errorf("%s is the backup of a server, and can only be read\nTo change its bucket: kv import %s --dir <new directory>", dir, quoted(dir))
	}
	return a.unpack(dir, func(*kv.Bucket) error { return nil })
}

var errNoDirectory = errors.New("there is no directory")

// withDB opens the directory and calls f. The options are for writing.
func (a *app) withDB(how access, f func(*kv.DB) error, opts ...kv.OpenOption) error {
	dir, err := a.files(how)
	if err != nil {
		return err
	}
	if how != reading {
		return writeTo(dir, f, append(opts, kv.LockTimeout(a.wait))...)
	}
	db, err := kv.OpenReadOnly(dir, kv.Live()) // it reads only the buckets that the command uses
	if err != nil {
		return err
	}
	return errors.Join(f(db), db.Close())
}

func writeTo(dir string, f func(*kv.DB) error, opts ...kv.OpenOption) error {
	db, err := kv.Open(dir, opts...)
	if err != nil {
		return err
	}
	err, closing := f(db), db.Close()
	if err == nil && closing != nil {
		return fmt.Errorf("the command succeeded, but closing %s failed: %w", dir, closing)
	}
	return errors.Join(err, closing)
}
