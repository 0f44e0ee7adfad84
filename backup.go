package kv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// Backup writes all buckets to w as a tar archive, which [Restore] unpacks. Unpacked by hand, it is
// a directory that Open opens.
//
// Each bucket is written in one state. It has every write that returned before Backup was called,
// and each batch completely or not at all. Concurrent calls are not blocked, and memory does not
// grow. On disk, files that are compacted or deleted in the meantime remain until they are written.
//
// Backup checks everything before writing it. If the directory is damaged, the error matches
// [ErrCorrupt] and says where. An error of w is wrapped. ctx is checked before each write to w.
// After an error the archive is incomplete, and neither Restore nor Open accepts it. Close does not
// wait for w: the backup ends with [ErrClosed].
//
// A read-only database can be backed up. One in memory cannot, and the error matches
// errors.ErrUnsupported: use [Bucket.Export].
func (db *DB) Backup(ctx context.Context, w io.Writer) error {
	if err := cmp.Or(checkContext(ctx), notNil("backup", "w", w)); err != nil {
		return err
	}
	backend, err := db.directory()
	if err != nil {
		return err
	}
	if db.live != nil {
		defer backend.Close() // files that were only read
	}
	if err = backend.Backup(ctx, w); errors.Is(err, store.ErrClosed) {
		return ErrClosed
	}
	return storeError("backup", err)
}

// storeError adds the operation to an error of the store, which can be nil.
func storeError(op string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("kv: %s: %w", op, err)
}

// directory returns the backend of a database in a directory.
func (db *DB) directory() (*filestore.Backend, error) {
	if _, err := db.opened(""); err != nil {
		return nil, err
	}
	if db.live != nil {
		return db.live.files.Snapshot()
	}
	backend, ok := db.backend.(*filestore.Backend)
	if !ok {
		return nil, fmt.Errorf("kv: backup: %w: the database is not in a directory; Export writes a bucket", errors.ErrUnsupported)
	}
	return backend, nil
}

// Restore unpacks the archive of a [DB.Backup] into a directory, for Open to open. The directory
// must be empty or not exist. If it has files, the error matches fs.ErrExist, and nothing is
// changed.
//
// Restore reads everything back and checks it before it returns nil. If the archive is damaged,
// incomplete or not from Backup, the error matches [ErrCorrupt] and says where. After an error the
// directory is empty. After a crash it has some files, and Open does not accept it: delete them and
// start again.
//
// An error of r is wrapped. ctx is checked before each read, so it does not end a read that blocks.
// Restore reads nothing behind the end of the archive. It needs memory for the revisions of one
// bucket at a time.
func Restore(ctx context.Context, r io.Reader, dir string) error {
	if err := cmp.Or(checkContext(ctx), notNil("restore", "r", r), checkDir("restore", "dir", dir)); err != nil {
		return err
	}
	opts := filestore.ToolOptions{CheckConfig: checkStoredConfig, CheckKey: CheckKey, CheckForeignKey: checkForeignKey}
	return storeError("restore", filestore.Restore(ctx, r, dir, opts))
}

// Verify reads everything in a directory of buckets, values included, and reports all damage with
// file and offset. Report.Err sums it up: the error matches [ErrCorrupt], or [ErrFormatVersion]
// for files of a later version. Without damage, Open opens the directory and every value can be
// read.
//
// An incomplete write at the end of a log is not damage. The report lists it as a torn tail.
//
// Verify changes no byte and takes no lock. If another process writes to the directory, each bucket
// is checked in the state of some moment during the call. Verify needs about 100 bytes of memory
// for each revision of one bucket at a time. If progress is not nil, Verify calls it after each read
// with the bytes that it has read and about how many there are.
//
// The error of Verify itself is not about damage. It is that of the file system or of ctx, which is
// checked before each read. It matches fs.ErrNotExist if there is no such directory, and
// [ErrFormatVersion] if all of it is of a later version.
func Verify(ctx context.Context, dir string, progress func(done, total int64)) (*filestore.Report, error) {
	if err := cmp.Or(checkDir("verify", "dir", dir), checkContext(ctx)); err != nil {
		return nil, err
	}
	report, err := filestore.Verify(ctx, dir, toolOptions(progress))
	return report, storeError("verify", err)
}

// Repair copies everything that is intact from the directory src, however damaged, to the directory
// dst. dst must be empty or not exist. If it has files, the error matches fs.ErrExist. Repair does
// not change src. It locks src, and the error matches [ErrLocked] if src is open for writing. If Open
// accepts src, dst has the same contents.
//
// Repair saves every revision whose own bytes are intact, unless everything is damaged that says
// where it is. The report lists the damage, and Damage.Lost the revisions that dst may lack. If a
// manifest is lost, trimmed revisions can come back. If BucketReport.ConfigFrom is set, the
// configuration of the bucket was lost and replaced by an earlier one or a default. Check it before
// you open dst for writing: revisions that History and TTL do not allow are removed then.
//
// Bytes that cannot be read count as damage. The error of Repair itself is another failure of the
// file system, or that of ctx, and then dst is empty. If src has no buckets, the error matches
// [ErrNoDatabase], and [ErrFormatVersion] if it is of a later version. progress is as for [Verify].
func Repair(ctx context.Context, src, dst string, progress func(done, total int64)) (*filestore.Report, error) {
	if err := cmp.Or(errors.Join(checkDir("repair", "src", src), checkDir("repair", "dst", dst)), checkContext(ctx)); err != nil {
		return nil, err
	}
	report, err := filestore.Repair(ctx, src, dst, toolOptions(progress))
	if err != nil {
		return nil, fmt.Errorf("kv: repair: %w", err)
	}
	return report, nil
}

// toolOptions returns the rules for configurations, which the store does not know.
func toolOptions(progress func(done, total int64)) filestore.ToolOptions {
	return filestore.ToolOptions{
		Progress: progress, CheckConfig: checkStoredConfig, CheckKey: CheckKey, CheckForeignKey: checkForeignKey,
		Absent: isImport, DefaultConfig: defaultConfig,
	}
}

// checkStoredConfig checks the configuration that a store has for a bucket.
func checkStoredConfig(bucket string, data []byte) error {
	if err := checkBucketName("verify", bucket); err != nil {
		return err
	}
	cfg, err := decodeConfig(data)
	if err == nil && cfg.Bucket != bucket && cfg.Stored != bucket {
		err = &BucketError{Op: "verify", Bucket: bucket, Reason: fmt.Sprintf("its configuration is that of %q", cfg.Bucket), Err: ErrInvalidConfig}
	}
	return err
}

// defaultConfig returns a configuration for a bucket whose own is lost: the earlier one, or one that
// removes no revisions.
func defaultConfig(bucket string, earlier []byte) []byte {
	cfg, err := decodeConfig(earlier)
	if err != nil {
		cfg.Config, _ = Config{Bucket: bucket, History: MaxHistory}.normal("repair")
	}
	cfg.Importing, cfg.Trimmed = false, nil // the import was completed since, and revisions may be missing
	data, _ := cfg.encode()
	return data
}
