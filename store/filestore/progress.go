package filestore

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/revkv/kv/store/filestore/vfs"
)

// progressName is the name of a file next to the marker that tells readers in other processes how far each bucket is. Readers map
// it, so asking takes some nanoseconds. Writers make a system call, which wakes readers that wait for it. It is never synced.
const progressName = ".progress"

// progress is that file. It has a word for each bucket, at 8 times the number of its directory; 0 if no writer has told
// anything. A nil progress has only zeros.
type progress struct{ file vfs.File }

// A position is such a word.
//
//	count  16 bits  changes with the manifest
//	salt   16 bits  the lower half of the salt of the active segment; 0 if there is none
//	end    32 bits  the offset in that segment where the published frames end; allFrames if every complete frame is published
type position uint64

// allFrames is the end if appends are not synced. Then a complete frame cannot fail any more, and appends need not tell
// their end. Only one in each TellInterval does, to wake readers.
const allFrames = 1<<32 - 1

// TellInterval is the time after which the next append tells readers again.
const TellInterval = 5 * time.Millisecond

func newPosition(count uint16, salt uint32, end int64) position {
	return position(count)<<48 | position(uint16(salt))<<32 | position(end)
}

func (p position) count() uint16 { return uint16(p >> 48) }
func (p position) end() int64    { return int64(uint32(p)) }

// isOf reports whether the position is one in a segment, which can be nil.
func (p position) isOf(seg *segment) bool {
	return p != 0 && (seg == nil && uint16(p>>32) == 0 || seg != nil && uint16(p>>32) == uint16(seg.Salt))
}

// limits reports whether the position says where the published frames of a segment end.
func (p position) limits(seg *segment) bool { return p.isOf(seg) && p.end() != allFrames }

// unlimited returns a position with the same count that publishes every complete frame.
func (p position) unlimited() position { return newPosition(p.count(), 0, allFrames) }

// openProgress returns nil if the file cannot be used. Readers then look at the files of the buckets.
func openProgress(fsys vfs.FS, dir string, write bool) *progress {
	name := filepath.Join(dir, progressName)
	open := fsys.Open
	if write {
		open = fsys.OpenWrite
	}
	f, err := open(name)
	if write && errors.Is(err, fs.ErrNotExist) {
		if f, err = fsys.Create(name); err == nil {
			_, _ = f.WriteAt(make([]byte, 1<<12), 0) // for the mappings of readers; otherwise tell extends it
		}
	}
	if err != nil {
		return nil
	}
	if !write {
		mapAll(f, maxTold)
	}
	return &progress{f}
}

// tell writes the position of a bucket. Readers that miss it find out within a second.
func (p *progress) tell(bucket uint64, at position) {
	if p != nil && bucket < maxTold/8 {
		var word [8]byte
		binary.LittleEndian.PutUint64(word[:], uint64(at))
		_, _ = p.file.WriteAt(word[:], int64(8*bucket))
	}
}

// ask returns the position of a bucket, or 0.
func (p *progress) ask(bucket uint64) position {
	var word [8]byte
	if p == nil || bucket >= maxTold/8 {
		return 0
	}
	if _, err := p.file.ReadAt(word[:], int64(8*bucket)); err != nil {
		return 0
	}
	return position(binary.LittleEndian.Uint64(word[:]))
}

func (p *progress) close() {
	if p != nil {
		_ = p.file.Close() // it is only a hint
	}
}

// maxTold limits the size of the file in bytes.
const maxTold = 1 << 24

// A teller tells the progress of a log.
type teller struct {
	sync.Mutex
	bucket uint64 // the number of its directory
	count  uint16 // of changes of the manifest, from a random number on
	told   int64  // appender.created of the last append that has told; only Publish uses it
}

// tell tells readers in other processes that appends were published, or that the manifest was replaced.
func (l *log) tell(replaced bool) {
	if l.lock == nil {
		return
	}
	l.teller.Lock()
	defer l.teller.Unlock()
	if replaced {
		l.teller.count++
	}
	salt, end := uint32(0), int64(allFrames)
	l.mu.RLock()
	if seg := l.active; seg != nil {
		if salt = seg.Salt; l.opts.Sync == SyncAlways() {
			end = seg.end
		}
	}
	l.mu.RUnlock()
	l.lock.progress.tell(l.teller.bucket, newPosition(l.teller.count, salt, end))
}
