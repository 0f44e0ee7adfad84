package wal

import (
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A writeOnce enforces the rule that each byte of an encrypted file is written only once, even after
// a truncation, because different data at the same offset would reuse the keystream. Therefore:
//
//   - The header is not written until its version is final.
//   - After a failed append or index, only the same bytes can follow. If the writer gives up, the
//     segment is poisoned, and the log continues in a copy.
//   - Preallocated zeros are stored unencrypted, and a very short run of them reads as ciphertext.
//
// The zero value is for a plaintext file, and restricts nothing. Only the writer uses it.
type writeOnce struct {
	applies      bool
	hasFailed    bool  // the last write after the frames has failed, or was rolled back
	lastUnsynced int64 // in the head of that write
}

// writeOnceFor returns the state of a new, empty file.
func writeOnceFor(f vfs.File) writeOnce { return writeOnce{applies: crypt.IsEncrypted(f)} }

// defersHeader reports whether the header waits for raiseVersion, which each segment gets once.
func (w *writeOnce) defersHeader() bool { return w.applies }

// noteFailure and noteSuccess record the outcome of a write after the frames.
func (w *writeOnce) noteFailure() { w.hasFailed = w.applies }
func (w *writeOnce) noteSuccess() { w.hasFailed = false }

// mustRetry reports whether the next write must repeat a failed one, in the same file.
func (w *writeOnce) mustRetry() bool { return w.hasFailed }

// allowRetry lets the next write to f be repeated even if it succeeds.
func (*writeOnce) allowRetry(f vfs.File) { crypt.AllowRepeat(f) }

// failureNeedsCopy reports whether the segment is copied after a write that keeps failing.
func (w *writeOnce) failureNeedsCopy() bool { return w.applies }

// minPadding returns how many preallocated zeros must follow the frames, if any do. Fewer would read
// as a torn tail.
func (w *writeOnce) minPadding() int64 {
	if w.applies {
		return crypt.MinBlank
	}
	return 0
}

// unsyncedInHead is unsynced for the head of a frame or the index. A retry gets the same result,
// even if the file has been synced since.
func (s *segment) unsyncedInHead() int64 {
	if !s.writes.hasFailed {
		s.writes.lastUnsynced = s.unsynced()
	}
	return s.writes.lastUnsynced
}

// abandonRetry is called when a failed write, if there is one, will not be repeated. It poisons the
// segment if that can take no other write, and reports whether it has. s can be nil.
func (s *segment) abandonRetry() bool {
	if s == nil || !s.writes.hasFailed {
		return false
	}
	s.poisoned.Store(true)
	return true
}
