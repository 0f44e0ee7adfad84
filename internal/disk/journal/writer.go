package journal

import (
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/internal/base/ctxsync"
	"github.com/revkv/kv/internal/base/group"
	"github.com/revkv/kv/internal/base/metrics"
	"github.com/revkv/kv/internal/disk/reserve"
	"github.com/revkv/kv/store/filestore/vfs"
)

const (
	// minSharing is the number of buckets that must wait for the disk at once before they share a
	// sync. Fewer syncs overlap well, and waiting for a shared one takes longer (BenchmarkSharing).
	minSharing = 4
	// maxFrame is the size of the largest frame that is worth writing twice.
	maxFrame = 64 << 10
	// maxGroup is the most bytes of frames that share a sync.
	maxGroup = 1 << 20
)

// A Log is the log of a bucket that has frames in the journal.
type Log interface {
	// Settle makes the log independent of the frames that it has in the journal.
	Settle() error
}

// Options are the resources of the writer of a directory.
type Options struct {
	FS      vfs.FS
	Root    string
	Logger  *slog.Logger
	Reserve *reserve.Reserve
	Metrics *metrics.Disk
}

// A Writer writes the journal of a directory. It is safe for concurrent use. Except for Commit and
// Recover, its methods also accept a nil Writer, which takes no frames.
//
// Lock order: maintenanceMu, the lock of the queue, mu.
type Writer struct {
	Options
	queue *group.Queue[request]

	appends  atomic.Int32 // the number of synced appends in progress
	shared   atomic.Bool  // the last group had several frames
	used     atomic.Bool  // a group was committed since the last check
	accepts  atomic.Bool  // the file takes frames; cleared only with the lock of the queue
	canStart atomic.Bool  // there is no file, and an append may ask for one

	// file is nil unless it is open. Commits use it while accepts is set, and maintenance otherwise.
	file *file

	maintenanceMu ctxsync.Mutex // is held during I/O, and guards the fields below
	closed        bool
	mayExist      bool // the directory may have a journal
	failed        bool // the next file waits for retryPause; commits set it while accepts is set
	startedAt     time.Time
	timer         *time.Timer
	overlay       *Overlay // of the journal of an earlier writer, or nil

	mu     sync.Mutex     // guards the fields below
	logs   map[string]Log // those that may have frames in the file, by the name of their directory
	shares shares
}

// A request is a frame that waits for its commit.
type request struct {
	log    Log
	frame  Frame
	end    *atomic.Int64
	result Result
}

// A Result is the fate of a frame.
type Result int

const (
	Rejected Result = iota // the journal does not have the frame
	Durable
	InDoubt // the frame is not durable, but could reappear after a crash
)

// NewWriter returns the Writer of a directory. It takes no frames before Recover.
func NewWriter(opts Options) *Writer {
	w := &Writer{Options: opts, logs: map[string]Log{}, shares: sharesOf(nil, 0)}
	w.queue = group.New(w.commit, maxGroup, false)
	w.queue.Patience = 2
	return w
}

// Recover takes over from the earlier writer. overlay is the result of Read, and logs has the log of
// each bucket by its directory. The logs have tried to recover if there is a journal.
func (w *Writer) Recover(overlay *Overlay, logs map[string]Log) {
	w.maintenanceMu.Lock()
	defer w.maintenanceMu.Unlock()
	if overlay == nil {
		w.canStart.Store(true)
		return
	}
	w.overlay = overlay
	w.mayExist = true
	w.mu.Lock()
	w.shares = overlay.shares
	w.shares.bytes = maps.Clone(w.shares.bytes)
	for bucket := range w.shares.bytes {
		w.logs[bucket] = deletedLog{}
	}
	w.mu.Unlock()
	for dir, log := range logs {
		w.Replace(dir, log)
	}
	w.checkpoint()
}

// A deletedLog stands for a bucket that an earlier writer has deleted.
type deletedLog struct{}

func (deletedLog) Settle() error { return nil }

// Replace names the log that has taken over the directory of a bucket from a closed one.
func (w *Writer) Replace(dir string, log Log) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if bucket := filepath.Base(dir); w.logs[bucket] != nil {
		w.logs[bucket] = log
	}
}

// Share returns the part of the journal's size that belongs to the bucket in a directory.
func (w *Writer) Share(dir string) int64 {
	if w == nil {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.shares.of(filepath.Base(dir))
}

// Enter begins a synced append, and reports whether it should pass its frame to Commit. The caller
// calls Leave when the frame is durable or has failed.
func (w *Writer) Enter(frameSize int) bool {
	if w == nil {
		return false
	}
	crowded := w.appends.Add(1) >= minSharing || w.shared.Load()
	if !crowded || frameSize > maxFrame || w.Reserve.IsDepleted() {
		return false
	}
	if w.accepts.Load() {
		return true
	}
	if w.canStart.CompareAndSwap(true, false) {
		go w.start() // it takes two fsyncs, and the append only one
	}
	return false
}

// Leave ends the append that Enter has begun.
func (w *Writer) Leave() {
	if w != nil {
		w.appends.Add(-1)
	}
}

// Commit copies a frame that its segment has to the journal, and syncs it together with those of
// concurrent calls. Unless the result is Durable, the caller syncs the segment.
//
// Commit stores the end of a durable frame in end, before a checkpoint can call Settle. Settle needs
// it, because the caller may not have published the frame by then.
func (w *Writer) Commit(log Log, frame Frame, end *atomic.Int64) Result {
	r := &group.Request[request]{Data: request{log: log, frame: frame, end: end}, Size: len(frame.Bytes)}
	_ = w.queue.Do(context.Background(), r) // only a context can fail it
	return r.Data.result
}

// commit commits a group.
func (w *Writer) commit(first *group.Request[request]) {
	w.shared.Store(first.Next() != nil)
	if !w.accepts.Load() {
		return
	}
	w.used.Store(true)
	for r := first; r != nil; r = r.Next() {
		w.file.add(&r.Data.frame)
	}
	result := Durable
	inDoubt, err := w.file.commit()
	if inDoubt {
		result = InDoubt
	} else if err != nil {
		result = Rejected
	}

	w.mu.Lock()
	w.shares.size = w.file.size
	for r := first; r != nil; r = r.Next() {
		r.Data.result = result
		if result == Durable {
			r.Data.end.Store(r.Data.frame.end())
		}
		w.logs[r.Data.frame.bucket()] = r.Data.log
		w.shares.add(&r.Data.frame)
	}
	w.mu.Unlock()

	if err != nil {
		w.failed = true
		w.Logger.Warn("cannot write the journal, so each bucket syncs its own file", "dir", w.Root, "error", err)
	}
	if err != nil || w.file.end >= min(maxSize, w.Reserve.MaxSegment()) {
		w.accepts.Store(false)
		go w.check()
	}
}
