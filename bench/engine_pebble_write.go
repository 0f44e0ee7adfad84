package bench

import "github.com/cockroachdb/pebble/v2/vfs"

// openWritingPebble opens a pebble whose unsynced writes survive a killed process, as those of
// revkv do. pebble has no such option. Its writes therefore ask for a sync, which flushes the
// buffer of the write-ahead log, and the log's file omits the fsync. Tables and the manifest are
// synced as usual.
func openWritingPebble(o options) (engine, error) {
	if o.inMemory() || o.sync == syncAlways {
		return openPebble(o)
	}
	o.sync = syncAlways
	opts := tunedPebbleOptions()
	opts.FS = logFS{vfs.Default, func(f vfs.File) vfs.File { return unsyncedFile{f} }}
	return openPebbleWith(o, opts)
}

// pebbleLog is the category with which pebble creates the files of its write-ahead log.
const pebbleLog vfs.DiskWriteCategory = "pebble-wal"

// A logFS wraps the files of pebble's write-ahead log.
type logFS struct {
	vfs.FS
	wrap func(vfs.File) vfs.File
}

func (u logFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := u.FS.Create(name, category)
	if err != nil || category != pebbleLog {
		return f, err
	}
	return u.wrap(f), nil
}

func (u logFS) ReuseForWrite(old, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := u.FS.ReuseForWrite(old, name, category)
	if err != nil || category != pebbleLog {
		return f, err
	}
	return u.wrap(f), nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error                { return nil }
func (unsyncedFile) SyncData() error            { return nil }
func (unsyncedFile) SyncTo(int64) (bool, error) { return false, nil }
