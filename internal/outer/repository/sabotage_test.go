package repository

import (
	"context"
	"io"
	"slices"
	"testing"

	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A sabotage introduces a defect into the Writers of a history.
type sabotage struct {
	target func(vfs.FS) vfs.FS
	writer func(*Writer)
}

func TestRandomHistoriesCatchSabotages(t *testing.T) {
	testsize.SkipIfQuick(t)
	const maxSeeds = 200 // the first one usually suffices
	for name, s := range map[string]sabotage{
		"points are not synced":       {target: func(fsys vfs.FS) vfs.FS { return noFileSync{fsys} }},
		"directories are not synced":  {target: func(fsys vfs.FS) vfs.FS { return noDirSync{fsys} }},
		"pruning comes early":         {writer: func(w *Writer) { w.Keep /= 2 }},
		"the active segment lags":     {writer: editSnapshots(dropNewFrames)},
		"a deleted bucket stays":      {writer: keepDeletedBuckets},
		"a new configuration is lost": {writer: keepConfigurations},
		"a restart goes unnoticed":    {writer: ignoreSessions},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(maxSeeds) {
				// A restart is most easily missed by a backup from outside, of unsynced writes.
				const liveAndUnsynced = 3
				if err := runHistory(t, seed<<2|liveAndUnsynced, s, map[string]int{}); err != nil {
					t.Logf("history %d: %.200v", seed+1, err)
					return
				}
			}
			t.Error("no history has caught it")
		})
	}
}

type noFileSync struct{ vfs.FS }

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error { return nil }

func (n noFileSync) Create(name string) (vfs.File, error) {
	f, err := n.FS.Create(name)
	return unsyncedFile{f}, err
}

// noDirSync omits the syncs of chains.
type noDirSync struct{ vfs.FS }

type unsyncedDir struct{ vfs.Dir }

func (unsyncedDir) Sync() error { return nil }

func (n noDirSync) OpenDir(name string) (vfs.Dir, error) {
	d, err := n.FS.OpenDir(name)
	if len(name) < numberDigits {
		return d, err
	}
	return unsyncedDir{d}, err
}

func editSnapshots(change func(*disk.Snapshot)) func(*Writer) {
	return func(w *Writer) {
		capture := w.capture
		w.capture = func(ctx context.Context, known disk.Known) (*disk.Snapshot, error) {
			s, err := capture(ctx, known)
			if err == nil {
				change(s)
			}
			return s, err
		}
	}
}

func dropNewFrames(s *disk.Snapshot) {
	for _, b := range s.Buckets {
		if last := len(b.Parts) - 1; b.Manifest.Active() != nil && b.Parts[last].From > 0 {
			b.Parts[last].To = b.Parts[last].From
		}
	}
}

func keepDeletedBuckets(w *Writer) {
	editSnapshots(func(s *disk.Snapshot) {
		for name := range w.state.buckets {
			if !slices.ContainsFunc(s.Buckets, func(b disk.BucketFiles) bool { return b.Manifest.Bucket == name }) {
				delete(w.state.buckets, name) // so no point records the deletion
			}
		}
	})(w)
}

func keepConfigurations(w *Writer) {
	editSnapshots(func(s *disk.Snapshot) {
		for _, b := range s.Buckets {
			if before := w.state.buckets[b.Manifest.Bucket]; before != nil {
				b.Manifest.Config = before.manifest.Config
			}
		}
	})(w)
}

// ignoreSessions makes a Writer trust a segment that a power cut may have shortened.
func ignoreSessions(w *Writer) {
	const session = "always the same"
	capture := w.capture
	w.capture = func(ctx context.Context, known disk.Known) (*disk.Snapshot, error) {
		return capture(ctx, func(_, bucket string, s format.Segment, file io.ReaderAt) int64 {
			return known(session, bucket, s, file)
		})
	}
	editSnapshots(func(s *disk.Snapshot) { s.Session = session })(w)
}
