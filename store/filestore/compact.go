package filestore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// Compaction rewrites segments without their dead records, and merges small segments. Each step
// replaces one segment, or several adjacent ones, by a new one:
//
//  1. Copy the live records to a new file and sync it.
//  2. Replace the manifest by one that lists the new segment instead of the old ones.
//  3. Remove the old files when no read uses them.
//
// A crash leaves files that no manifest lists, and the next opening removes them. After a failed
// step, compaction removes the new file, pauses and retries. It skips segments that it cannot read.
// Reads never wait for compaction. Appends wait only if they outrun it.

const (
	// Compaction looks for work each time 1/looks of the size of a segment has been trimmed.
	looks = 8
	// minMerge is the minimum number of small segments to merge.
	minMerge = 8
	// compactedFrame is the approximate size of frames that compaction writes.
	compactedFrame = 64 << 10
	// compactedSync is the number of bytes between syncs of compaction, if appends are synced too.
	// A large sync would delay appends.
	compactedSync = 256 << 10
	// The pause after a failed step.
	minPause, maxPause = time.Second, time.Minute
)

// A compaction is the state of compaction. log.mu guards it.
type compaction struct {
	trimmed    []uint64 // revisions in sealed segments whose locations are not marked as dead yet
	trimmedMax int64    // upper bound for the bytes of these records
	running    bool
	urgent     float64   // share of garbage to rewrite a segment for an append that needs space, or 0
	freed      int64     // bytes of records marked as dead since the last look
	steps      int       // completed steps
	stepped    sync.Cond // signals a completed step, or the end of compaction
	pause      time.Duration
	resume     time.Time // after a failed step
	err        error     // of the last step, or nil
	stuck      int64     // log.excess when the last step had no space, or 0
}

// look makes the next append start compaction, unless compaction pauses.
func (c *compaction) look() { c.freed = 1 << 62 }

// compactLater starts compaction if there may be work. l.mu is held.
func (l *log) compactLater() {
	c := &l.compaction
	due := len(c.trimmed) >= markAfter || c.freed+c.trimmedMax >= l.limit/looks || l.reserve.isFull()
	if !due || c.running || l.closed.Load() || c.pause > 0 && time.Now().Before(c.resume) {
		return
	}
	c.running = true
	l.work.Go(l.compact)
}

// compact runs steps until there is no work. It completes one step even if the log is being closed.
// Otherwise a program that opens a bucket, writes and closes it would leave a small segment each
// time.
func (l *log) compact() {
	c := &l.compaction
	copier := compactor{log: l}
	for steps := 0; ; steps++ {
		l.mark()
		l.mu.Lock()
		var run []*segment
		if steps > 0 || c.freed >= l.limit/looks || l.reserve.isFull() {
			c.freed = 0
			run = l.chooseSegments()
		}
		if len(run) == 0 || l.closed.Load() && steps > 0 || l.err.Load() != nil {
			break
		}
		l.mu.Unlock()
		err := l.rewrite(&copier, run)
		l.mu.Lock()
		if l.unsealed != nil && l.unsealed != run[0] { // abandoned during this step, and an append waits for its copy
			l.mu.Unlock()
			continue
		}
		if err != nil {
			c.pause = min(max(2*c.pause, minPause), maxPause)
			if isFull(err) {
				c.pause = minPause // space can come at any time
				c.stuck = l.excess()
			}
			c.resume = time.Now().Add(c.pause)
			c.err = err
			c.look()
			if l.err.Load() == nil {
				l.opts.Log.Warn("compaction failed, will retry", l.about(), "pause", c.pause, "error", err)
			}
			break
		}
		c.pause, c.err, c.stuck = 0, nil, 0
		c.steps++
		c.stepped.Broadcast()
		l.mu.Unlock()
	}
	c.running = false
	c.stepped.Broadcast()
	l.mu.Unlock()
}

// Compact implements store.Compacter.
func (l *log) Compact(ctx context.Context) error {
	if err := l.readLate(); err != nil {
		return err
	}
	if l.opts.ReadOnly {
		return store.ErrReadOnly
	}
	c := &l.compaction
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed.Load() {
		return store.ErrClosed
	}
	c.pause, c.err = 0, nil
	c.look()
	l.compactLater()
	defer context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		c.stepped.Broadcast()
	})()
	for c.running && ctx.Err() == nil {
		c.stepped.Wait()
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return c.err
}

// Size implements store.Compacter.
func (l *log) Size() (sum int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, seg := range l.all() {
		sum += seg.size
	}
	return sum
}

// throttle blocks the append that rotates a segment until compaction has caught up by up to two
// steps. This bounds garbage however fast writers are.
func (l *log) throttle() {
	c := &l.compaction
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.excess() > l.segmentSize() {
		c.pause = 0 // or garbage would fill the disk during the pause
		l.compactLater()
	}
	for end := c.steps + 2; c.running && c.steps < end && l.excess() > l.segmentSize(); {
		c.stepped.Wait()
	}
}

// rewrite runs one step. It may use the reserve, because it takes no space in the end.
func (l *log) rewrite(c *compactor, run []*segment) error {
	return l.reserve.use(func() error { return l.rewriteOnce(c, run) })
}

func (l *log) rewriteOnce(c *compactor, run []*segment) error {
	if err := l.lock.checkText(); err != nil {
		return l.fail(err)
	}
	l.changing.Lock()
	next, err := l.create()
	l.changing.Unlock()
	if err != nil {
		return err
	}
	c.run, c.next, c.trimmed = run, next, c.trimmed[:0]
	// An omitted record may have been replaced by an append that is not durable yet. Sync that
	// append, or a power cut could lose both.
	err = together(l.syncActive, c.copy)
	if err == nil {
		err = l.replace(c)
	}
	if err != nil || next.isEmpty() {
		l.discard(next)
	}
	return err
}

// replace replaces the copied segments by the new one, or by nothing if that is empty.
func (l *log) replace(c *compactor) error {
	l.changing.Lock()
	defer l.changing.Unlock()
	if err := l.changeable(); err != nil {
		return err
	}
	run := c.run
	if l.unsealed != nil && l.unsealed != run[0] { // it may have replacements of omitted records
		return errNotCopied
	}
	m := *l.manifest
	m.Newest = max(m.Newest, run[len(run)-1].newest)
	var sealed []format.Segment
	var copied []*segment
	if !c.next.isEmpty() {
		sealed, copied = []format.Segment{c.next.sealed(c.next.size)}, []*segment{c.next}
	}
	at := slices.Index(l.segments, run[0]) // and in the manifest
	m.Segments = slices.Replace(slices.Clone(m.Segments), at, at+len(run), sealed...)
	if err := writeManifest(l.fsys, l.dir, &m, nil); err != nil {
		if errors.Is(err, store.ErrFailed) && writeManifest(l.fsys, l.dir, l.manifest, nil) == nil {
			err = undone(err)
		}
		return l.fail(err)
	}
	l.manifest = &m
	l.mu.Lock()
	c.next.created = l.pins.made
	l.segments = slices.Replace(slices.Clone(l.segments), at, at+len(run), copied...)
	if run[0] == l.unsealed {
		l.unsealed = nil
		l.index.Reset()
	}
	var garbage []*segment
	for _, seg := range run {
		if seg.removed.Store(true); l.pins.keep(seg) {
			l.pins.retired = append(l.pins.retired, seg)
		} else {
			garbage = append(garbage, seg)
		}
	}
	l.mu.Unlock()
	l.tell(true)
	for _, seg := range garbage {
		if l.reserve.isFull() {
			seg.remove()
		} else {
			l.work.Go(seg.remove) // removing a large file takes time
		}
	}
	return nil
}
