package filestore

import (
	"runtime"
	"slices"

	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Compaction takes a fifth of the processor time of BenchmarkFilePut without syncs. No part of that stands out: system calls,
// decoding indexes, checksums and copying take 2 to 5% each. So records are still verified before they are copied.

// A compactor copies the live records of adjacent segments to a new one. Several steps share it and
// its buffers.
type compactor struct {
	log   *log
	run   []*segment
	next  *segment // not sealed if it is empty
	alone bool     // there are no appends that a large sync would delay

	frame   format.FrameWriter
	index   format.IndexWriter
	trimmed []uint64

	extended bool // there are extended records among the copied ones
}

// copy copies all live records and makes the new segment durable.
func (c *compactor) copy() error {
	c.frame.Reset()
	c.index.Reset()
	c.extended = false
	c.next.first, c.next.newest = c.run[0].first, c.run[0].first-1
	live, index := 0, int64(0)
	for _, seg := range c.run {
		live += seg.live
		index += seg.size - seg.end
	}
	c.index.Grow(index)
	c.next.locations = make([]location, 0, live)
	for _, seg := range c.run {
		if err := c.copySegment(seg); err != nil {
			return err
		}
	}
	c.copyTombstones()
	if err := c.flush(); err != nil {
		return err
	}
	next := c.next
	next.newest = c.run[len(c.run)-1].newest
	if next.isEmpty() {
		return nil
	}
	if c.extended {
		if err := next.extend(); err != nil {
			return err
		}
	}
	sealed := c.index.Finish(next.Salt, next.end, next.unsynced())
	size := next.end + int64(len(sealed))
	if err := together(func() error { return next.finish(sealed) }, func() error { return vfs.SyncDir(next.fsys, c.log.dir) }); err != nil {
		return undone(err)
	}
	next.seal(size, c.index.TrimmedLen())
	next.kept = next.waste
	detach(next.file)
	return nil
}

// copySegment copies the live records of a segment and collects its tombstones.
func (c *compactor) copySegment(seg *segment) error {
	var trimmed []uint64
	var writeErr error
	index, err := seg.readIndex()
	if err == nil {
		r, locations := seg.reader(), seg.locations
		trimmed, err = index.Each(func(e *format.Entry) error {
			at := locations[0]
			if locations = locations[1:]; at.dead() { // only compaction marks records as dead
				return nil
			}
			if c.frame.Len() >= compactedFrame {
				if writeErr = c.flush(); writeErr != nil {
					return writeErr
				}
			}
			return c.copyRecord(r, e)
		})
	}
	if err != nil && writeErr == nil { // it is damaged, or the disk cannot read it
		c.log.opts.Log.Error("segment is damaged, compaction leaves it alone", "file", seg.name, "error", err)
		c.log.mu.Lock()
		seg.damaged = true
		c.log.mu.Unlock()
	}
	c.trimmed = append(c.trimmed, trimmed...)
	return err
}

// copyRecord verifies and copies a record.
func (c *compactor) copyRecord(r *format.Reader, e *format.Entry) error {
	buf, err := r.Bytes(e.Offset, e.Size())
	if err != nil {
		return err
	}
	if _, err := format.ParseRecord(buf, e.Revision); err != nil {
		return r.Corrupt(e.Offset, "%v", err)
	}
	e.Offset = c.next.end + c.frame.Len()
	c.extended = c.extended || isExtended(e.Record)
	c.frame.Copy(buf)
	c.index.Add(e)
	c.next.add(location{e.Revision, uint32(e.Offset), uint32(len(buf))})
	return nil
}

// copyTombstones copies the tombstones whose records are still in a file. A record is never in a
// later segment than its tombstone.
func (c *compactor) copyTombstones() {
	c.next.sparse = newSparseIndex(c.next.locations)
	c.log.mu.RLock()
	segments := c.log.segments
	c.log.mu.RUnlock()
	slices.Sort(c.trimmed)
	c.trimmed = slices.DeleteFunc(slices.Compact(c.trimmed), func(revision uint64) bool {
		seg := holder(segments, revision)
		if slices.Contains(c.run, seg) {
			seg = c.next // it has the record if that was trimmed during this step
		} else if c.log.unread.Load() {
			return false // the records of the others are not known yet
		}
		if seg == nil {
			return true
		}
		_, ok := seg.find(revision)
		return !ok
	})
	for _, revision := range c.trimmed {
		c.index.Trim(revision)
	}
	c.frame.Trim(c.trimmed)
}

// flush writes the frame.
func (c *compactor) flush() error {
	if c.frame.Empty() {
		return nil
	}
	seg := c.next
	frame := c.frame.Finish(seg.Salt, seg.end, seg.unsynced())
	if _, err := seg.file.WriteAt(frame, seg.end); err != nil {
		return err
	}
	seg.end += int64(len(frame))
	seg.size = seg.end
	c.frame.Reset()
	runtime.Gosched() // let waiting appends run on this processor
	if c.log.opts.Sync == SyncAlways() && !c.alone && seg.unsynced() >= compactedSync {
		return undone(seg.sync(seg.end))
	}
	return nil
}
