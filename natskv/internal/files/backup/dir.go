package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/files/archive"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/streamcfg"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// The files of a backup. The name of the stream file does not determine its format: see package
// archive.
const (
	configName      = "backup.json" // written last, so it marks a complete backup
	streamName      = "stream.arc.s2"
	olderStreamName = "stream.tar.s2"

	pendingConfigName = configName + ".tmp"
	lockName          = "backup.lock"
)

// A backup holds the same secrets as a database, and has the same modes.
const (
	dirMode  = 0o700
	fileMode = 0o600
)

// ImportDir creates a bucket from the backup in a directory, or from the directory of a stream.
func ImportDir(ctx context.Context, db *kv.DB, name, dir string, opts seam.ImportOptions) (*kv.Bucket, error) {
	configPath := filepath.Join(dir, configName)
	encoded, err := readConfig(configPath)
	if errors.Is(err, fs.ErrNotExist) && archive.IsStream(dir) {
		b, err := importStored(ctx, db, name, dir, opts)
		if err != nil {
			return nil, offerSalvage(err, db, name, dir)
		}
		return b, nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, suggestStreams(err, name, dir)
	}
	if err != nil {
		return nil, err
	}
	var description struct{ Config jetstream.StreamConfig }
	if err := json.Unmarshal(encoded, &description); err != nil {
		return nil, &store.CorruptError{File: configPath, Reason: "expected the configuration of a stream: " + err.Error()}
	}
	source, err := sourceOf(&description.Config)
	if err != nil {
		return nil, err
	}
	stream, err := os.Open(filepath.Join(dir, streamName))
	if errors.Is(err, fs.ErrNotExist) {
		stream, err = os.Open(filepath.Join(dir, olderStreamName))
	}
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	source.Name = stream.Name()
	source.File = stream
	return ImportStream(ctx, db, name, source, opts)
}

// importStored creates a bucket from the directory of a stream in the store of a server.
func importStored(ctx context.Context, db *kv.DB, name, dir string, opts seam.ImportOptions) (*kv.Bucket, error) {
	stream, meta, err := readStoredConfig(dir)
	if err != nil {
		return nil, err
	}
	source, err := sourceOf(stream)
	if err != nil {
		return nil, err
	}
	source.Name = dir
	source.meta = meta
	return ImportStream(ctx, db, name, source, opts)
}

// readStoredConfig returns the configuration in the directory of a stream, and its JSON.
func readStoredConfig(dir string) (*jetstream.StreamConfig, []byte, error) {
	meta, err := archive.ReadMeta(dir)
	if errors.Is(err, archive.ErrEncrypted) {
		return nil, nil, jserr.Unsupported("stream", err.Error())
	}
	if err != nil {
		return nil, nil, err
	}
	var stream jetstream.StreamConfig
	if err := json.Unmarshal(meta, &stream); err != nil {
		return nil, nil, &store.CorruptError{File: dir, Reason: "expected the configuration of a stream: " + err.Error()}
	}
	return &stream, meta, nil
}

// sourceOf returns a source without its files.
func sourceOf(stream *jetstream.StreamConfig) (*Source, error) {
	cfg, err := streamcfg.RestoredConfig(stream)
	if err != nil {
		return nil, err
	}
	return &Source{
		Config:   onserver.Decode(cfg),
		Subjects: streamcfg.SubjectsOf(stream).Stored(),
		Doubts:   onserver.DoubtsOf(stream.Metadata),
		stream:   stream,

		IgnoresTTLs: !onserver.TraitsOf(stream).ExpiresKeys(),
	}, nil
}

// readConfig reads the description of a backup.
func readConfig(path string) ([]byte, error) {
	const limit = 64 << 20 // the greatest max_payload of a server, which has sent it
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	encoded, err := io.ReadAll(io.LimitReader(file, limit+1))
	if len(encoded) > limit {
		return nil, &store.CorruptError{File: path, Reason: fmt.Sprintf("it exceeds %d MiB, the limit for the configuration of a stream", limit>>20)}
	}
	return encoded, err
}

// WriteDir writes a durable backup of a bucket to a directory. It replaces the remains of an
// interrupted attempt, but neither a complete backup nor one that is being written.
func WriteDir(ctx context.Context, b *kv.Bucket, dir string) error {
	if err := checkNoBackup(dir); err != nil {
		return err
	}
	s, err := OpenSnapshot(ctx, b)
	if err != nil {
		return err
	}
	defer s.Close()
	s.config = streamcfg.Encoded(s.config)
	if err := createDir(dir); err != nil {
		return err
	}
	unlock, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	if err := checkNoBackup(dir); err != nil { // a concurrent call may have completed since
		return err
	}
	if err := writeFiles(s, dir); err != nil {
		return errors.Join(err, removeFiles(dir))
	}
	return nil
}

// createDir creates a private directory unless it exists. Missing parents get the default mode.
func createDir(dir string) error {
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(dir)), 0o777); err != nil {
		return err
	}
	return os.MkdirAll(dir, dirMode)
}

func checkNoBackup(dir string) error {
	path := filepath.Join(dir, configName)
	_, err := os.Lstat(path)
	switch {
	case err == nil:
		return fmt.Errorf("%s: %w", path, fs.ErrExist)
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

// lockDir excludes other calls of WriteDir, on systems that have file locks. The system releases
// the lock if the process dies.
func lockDir(dir string) (unlock func(), err error) {
	lock := flock.New(filepath.Join(dir, lockName))
	locked, err := lock.TryLock()
	if errors.Is(err, errors.ErrUnsupported) {
		return func() { _ = os.Remove(lock.Path()) }, nil
	}
	if err != nil {
		return nil, err
	}
	if !locked || wasRemoved(lock) {
		_ = lock.Unlock()
		return nil, fmt.Errorf("another backup is being written to %s: %w", dir, fs.ErrExist)
	}
	return func() {
		err := os.Remove(lock.Path()) // while it is locked: see wasRemoved
		_ = lock.Unlock()
		if err != nil { // Windows cannot remove an open file
			_ = os.Remove(lock.Path())
		}
	}, nil
}

// wasRemoved reports whether the previous holder removed the lock file after this call opened it.
// Such a lock excludes nobody.
func wasRemoved(lock *flock.Flock) bool {
	held, err := lock.Stat()
	if err != nil {
		return true
	}
	current, err := os.Stat(lock.Path())
	return err != nil || !os.SameFile(held, current)
}

// writeFiles writes the stream, and commits the backup by renaming its configuration into place.
func writeFiles(s *Snapshot, dir string) error {
	if err := removeFiles(dir); err != nil {
		return err
	}
	var usage Usage
	err := createFile(filepath.Join(dir, streamName), func(w io.Writer) (err error) {
		usage, err = s.Write(w, true)
		return err
	})
	if err != nil {
		return err
	}
	pending := filepath.Join(dir, pendingConfigName)
	err = createFile(pending, func(w io.Writer) error {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		return e.Encode(s.Describe(&usage, 0))
	})
	if err != nil {
		return err
	}
	if err := syncDir(dir); err != nil { // the stream must be durable before the commit is
		return err
	}
	if err := os.Rename(pending, filepath.Join(dir, configName)); err != nil {
		return err
	}
	if err := syncDir(dir); err != nil {
		return err
	}
	_ = syncDir(filepath.Dir(filepath.Clean(dir))) // dir may be new; its parent may be unreadable
	return nil
}

// removeFiles removes what writeFiles creates.
func removeFiles(dir string) error {
	for _, name := range []string{configName, pendingConfigName, streamName} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// createFile creates a new file with the output of write, and syncs it.
func createFile(path string, write func(io.Writer) error) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	err = write(file)
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// syncDir syncs a directory, which can be named by a symbolic link.
func syncDir(dir string) error {
	dir, err := vfs.OS{}.Resolve(dir)
	if err != nil {
		return err
	}
	return vfs.SyncDir(vfs.OS{}, dir)
}
