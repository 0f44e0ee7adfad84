package repository

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// This file lets a test observe and disturb a Writer.

// onCall runs a function before each call of a kind whose path contains a string. It replaces the
// previous function of the disk.
func onCall(disk *crashfs.FS, kind crashfs.Kind, inPath string, run func(crashfs.Call)) {
	disk.Before(func(c crashfs.Call) {
		if c.Kind == kind && strings.Contains(c.Name, inPath) {
			run(c)
		}
	})
}

// rejectCalls makes the calls fail that onCall selects.
func rejectCalls(disk *crashfs.FS, kind crashfs.Kind, inPath string, err error) {
	onCall(disk, kind, inPath, func(c crashfs.Call) { disk.Fail(c.N, err) })
}

// tallyCalls returns how many calls of a kind a function causes for paths with a suffix.
func tallyCalls(disk *crashfs.FS, kind crashfs.Kind, suffix string, run func()) int {
	var n atomic.Int64
	disk.Before(func(c crashfs.Call) {
		if c.Kind == kind && strings.HasSuffix(c.Name, suffix) {
			n.Add(1)
		}
	})
	defer disk.Before(nil)
	run()
	return int(n.Load())
}

// alterSnapshots changes the snapshots of the current Writer, until undo is called.
func (f *fixture) alterSnapshots(change func(*disk.Snapshot)) (undo func()) {
	original := f.w.capture
	editSnapshots(change)(f.w)
	return func() { f.w.capture = original }
}

// alterBucket is alterSnapshots for one bucket.
func (f *fixture) alterBucket(name string, change func(*disk.BucketFiles)) (undo func()) {
	return f.alterSnapshots(func(s *disk.Snapshot) {
		for i, b := range s.Buckets {
			if b.Manifest != nil && b.Manifest.Bucket == name {
				change(&s.Buckets[i])
			}
		}
	})
}

func withoutSegments(b *disk.BucketFiles) {
	b.Parts = nil
	b.Err = syscall.EIO
}

func withoutManifest(b *disk.BucketFiles) {
	withoutSegments(b)
	b.Manifest = nil
}

// useLongSegments restarts the database, so that small writes share a segment.
func (f *fixture) useLongSegments() {
	f.dbOptions = []kv.OpenOption{kv.SegmentSize(64 << 10)}
	f.boot(f.disk)
}

// loseLock makes the Writer lock and read its repository again, as after a remount.
func (f *fixture) loseLock() {
	name := filepath.Join(repoDir, lockName)
	require.NoError(f, f.target.Remove(name))
	require.NoError(f, f.target.WriteFile(name, nil))
}

// saveWithStale saves a partial point.
func (f *fixture) saveWithStale() Saved {
	saved, err := f.trySave()
	require.ErrorIs(f, err, ErrPartial)
	return saved
}

// lastFullCopy reads the first point of the last chain.
func (f *fixture) lastFullCopy() *pointFile {
	chains := f.chains()
	p, err := chains[len(chains)-1].readFullCopy()
	require.NoError(f, err)
	return p
}
