package disk

import (
	"github.com/revkv/kv/internal/base/ctxsync"
	"github.com/revkv/kv/internal/disk/dirlock"
	"github.com/revkv/kv/internal/disk/journal"
	"github.com/revkv/kv/internal/disk/wal"
)

// readJournal returns the overlay of a directory, or nil. It precedes the reading of manifests.
func readJournal(env *wal.Env, dir string) (*journal.Overlay, error) {
	overlay, err := journal.Read(env.FS, dir)
	if err != nil {
		return nil, err
	}
	if overlay != nil && overlay.Torn != nil {
		env.Logger.Warn("the journal ends in an incomplete write, which is ignored",
			"file", overlay.Torn.File, "offset", overlay.Torn.Offset, "bytes", overlay.Torn.Bytes)
	}
	return overlay, nil
}

// A liveJournal keeps the overlay of a directory whose writers come and go. A segment loses no frame
// while its writer runs, so the journal is read once for each writer, and once after its end. A
// reader can outlive a power cut if the volume was detached, or belongs to another machine.
type liveJournal struct {
	mu      ctxsync.Mutex // is held during I/O, and guards the fields below
	overlay *journal.Overlay
	writer  writerState // when the overlay was read
}

type writerState struct {
	token   string
	running bool
}

// current returns the overlay for manifests that are read after the call, or nil.
func (j *liveJournal) current(env *wal.Env, dir string) (overlay *journal.Overlay, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !journal.Exists(env.FS, dir) {
		j.overlay = nil
		return nil, nil
	}
	var writer writerState
	if writer.token, err = dirlock.ReadToken(env.FS, dir); err != nil {
		return nil, err
	}
	if writer.running, err = dirlock.HasWriter(env.FS, dir); err != nil {
		return nil, err
	}
	if j.overlay == nil || writer != j.writer {
		j.writer = writer
		j.overlay, err = readJournal(env, dir)
	}
	return j.overlay, err
}
