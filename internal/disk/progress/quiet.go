package progress

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// wakeDelay is how long waiting readers can miss a position of StoreShared.
const wakeDelay = time.Millisecond

// A quietWriter stores positions through a mapping, which wakes no reader.
type quietWriter struct {
	opening sync.Once
	mapped  vfs.File    // nil if the file cannot be mapped
	waking  atomic.Bool // timer is running
	timer   atomic.Pointer[time.Timer]
}

// StoreShared is Store for appends that have shared a sync. A system call for each of them would
// take a tenth of their time (BenchmarkBuckets). Readers find the position at once, but those that
// wait are woken only after wakeDelay, by one call for all buckets.
func (w *Writer) StoreShared(bucket uint64, p Position) {
	q := &w.quiet
	q.opening.Do(func() { q.open(w.fsys, w.path) })
	if q.mapped == nil || bucket >= maxSlots {
		w.Store(bucket, p)
		return
	}
	var slot [slotSize]byte
	binary.LittleEndian.PutUint64(slot[:], uint64(p))
	_, _ = q.mapped.WriteAt(slot[:], int64(bucket*slotSize))
	if !q.waking.Load() && q.waking.CompareAndSwap(false, true) {
		q.timer.Store(time.AfterFunc(wakeDelay, w.wake))
	}
}

func (w *Writer) wake() {
	w.quiet.waking.Store(false)
	w.Store(0, 0) // no bucket has this number
}

func (q *quietWriter) open(fsys vfs.FS, path string) {
	f, err := fsys.OpenWrite(path)
	if err != nil {
		return
	}
	if !fsutil.Map(f, maxSize, true) {
		fsutil.CloseQuietly(f)
		return
	}
	if p, ok := f.(vfs.Parker); ok {
		_ = p.Park() // only saves a descriptor
	}
	q.mapped = f
}

// close is called after the last append.
func (q *quietWriter) close() {
	if timer := q.timer.Load(); timer != nil {
		timer.Stop()
	}
	if q.mapped != nil {
		fsutil.CloseQuietly(q.mapped)
	}
}
