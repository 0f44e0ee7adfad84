package filestore_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A log stops when its files were removed, renamed, replaced or truncated by others. With SyncAlways no
// write is acknowledged after that. With other policies writes end within a second.
func TestLostFiles(t *testing.T) {
	t.Parallel()
	segment := func(dir string) string {
		names, err := filepath.Glob(filepath.Join(dir, "1-b", "*.seg"))
		require.NoError(t, err)
		return names[len(names)-1]
	}
	for what, lose := range map[string]func(dir string) error{
		"the directory is removed": os.RemoveAll,
		"the directory is renamed": func(dir string) error { return os.Rename(dir, dir+"2") },
		"the bucket is renamed":    func(dir string) error { return os.Rename(dir+"/1-b", dir+"/2-b") },
		"the segment is removed":   func(dir string) error { return os.Remove(segment(dir)) },
		"the segment is truncated": func(dir string) error { return os.Truncate(segment(dir), 0) },
		"the segment is cut a bit": func(dir string) error { return os.Truncate(segment(dir), 200) },
		"the segment is replaced": func(dir string) error {
			name := segment(dir)
			data, err := os.ReadFile(name)
			if err == nil {
				err = os.WriteFile(name+".copy", data, 0o600)
			}
			if err == nil {
				err = os.Rename(name+".copy", name)
			}
			return err
		},
	} {
		for policy, sync := range map[string]filestore.SyncPolicy{
			"always": filestore.SyncAlways(), "every": filestore.SyncEvery(time.Hour), "never": filestore.SyncNever(),
		} {
			for _, idle := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/idle=%v", what, policy, idle), func(t *testing.T) {
					if strings.Contains(what, "segment") {
						needsMapping(t) // otherwise the next write makes the file long again
					}
					synctest.Test(t, func(t *testing.T) {
						b := newBucket(t, filestore.Options{FS: vfs.OS{}, Sync: sync, SegmentSize: 1 << 20})
						b.overwrite(10, 10, 100)
						if idle {
							time.Sleep(time.Minute)
						}
						if err := lose(b.dir); runtime.GOOS == "windows" && err != nil {
							t.Skip("Windows protects open files: ", err)
						} else {
							require.NoError(t, err)
						}
						err := b.try([]store.Record{b.record(100)})
						if policy != "always" && err == nil {
							synctest.Sleep(time.Second)
							err = b.try([]store.Record{b.record(100)})
						}
						require.ErrorIs(t, err, store.ErrDirectoryLost)
						require.ErrorIs(t, err, store.ErrFailed)
						require.ErrorIs(t, b.backend.Close(), store.ErrDirectoryLost)
					})
				})
			}
		}
	}
}

// descriptors returns how many descriptors this process has for files in a directory. Others come and go, for example when the
// garbage collector closes a file.
func descriptors(t *testing.T, dir string) (n int) {
	t.Helper()
	dir, err := filepath.EvalSymlinks(dir)
	require.NoError(t, err)
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Skip(err)
	}
	for _, f := range open {
		name, _ := os.Readlink("/proc/self/fd/" + f.Name())
		if strings.HasPrefix(name, dir+"/") {
			n++
		}
	}
	return n
}

// Idle buckets hold no descriptor, and few are held by any number of buckets with writes.
func TestDescriptorsOfManyBuckets(t *testing.T) {
	t.Parallel()
	bulky(t)
	needsMapping(t)
	for name, sync := range costlyPolicies {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBucket(t, filestore.Options{FS: vfs.OS{}, Sync: sync})
				held := func() int { return descriptors(t, b.dir) }
				logs := []store.Log{b}
				for i := range 100 {
					logs = append(logs, create(t, b.backend, fmt.Sprint("c", i)))
				}
				for revision := range uint64(3) {
					for _, log := range logs {
						rec := store.Record{Revision: revision + 1, Operation: store.Put, Key: "k"}
						require.NoError(t, log.Append([]store.Record{rec}, nil))
						log.(store.ValueReader).Publish()
					}
					require.Less(t, held(), 50)
				}
				synctest.Sleep(time.Minute)
				require.Equal(t, 2, held(), "only the lock and the progress are open")
				for _, log := range logs {
					_, err := log.(store.ValueReader).Value(3)
					require.NoError(t, err)
				}
				require.Equal(t, 2, held())
				require.NoError(t, b.backend.Close())
			})
		})
	}
}

// Each bucket notices within a second that its files are lost, however many others are written at the same time.
func TestLostFilesOfManyBuckets(t *testing.T) {
	needsMapping(t)
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		backend := open(t, dir, filestore.Options{Sync: filestore.SyncNever()})
		defer backend.Close()
		var logs []store.ValueReader
		for i := range 20 {
			logs = append(logs, create(t, backend, fmt.Sprint("b", i)))
		}
		write := func(log store.ValueReader) error {
			defer log.Publish()
			return log.Append([]store.Record{{Revision: log.Newest() + 1, Operation: store.Put, Key: "k"}}, nil)
		}
		for _, log := range logs {
			require.NoError(t, write(log))
		}
		require.NoError(t, os.RemoveAll(filepath.Join(dir, "1-b0")))
		time.Sleep(time.Second)
		require.ErrorIs(t, write(logs[0]), store.ErrDirectoryLost)
		require.NoError(t, write(logs[1]))
	})
}
