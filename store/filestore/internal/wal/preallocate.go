package wal

import (
	"math"

	"github.com/revkv/kv/internal/ctxsync"
	"github.com/revkv/kv/store/filestore/vfs"
)

// The active segment is preallocated with zeros, in steps. A sync is much faster if the length of
// the file has not changed, and a mapping can be written only within the file.
//
// A step takes as long as a hundred unsynced appends. So it runs in the background, before the
// writer needs the space (BenchmarkYCSB, p99.99 of workload A):
//
//	| frames | zeros | extension in progress |
//	         end     allocated
//
// The writer calls awaitExtension before it writes beyond allocated, truncates the file, or gives
// up the segment. Otherwise the zeros could overwrite its bytes.
const allocationStep = 1 << 19

// A segment that was prepared while its predecessor filled up has busy writers. It is extended by
// busyStep as soon as no more than that is left. The extension can wait several time slices for a
// processor, and the writers fill allocationStep in one (BenchmarkYCSB, p99.9 of workload A).
const busyStep = 2 * allocationStep

// allocationStopped is the value of segment.allocated after an error, such as a full disk. The
// segment then does without preallocation, and writeIndex truncates the file.
const allocationStopped = math.MaxInt64

var zeros [busyStep]byte

// needsPreallocation reports whether frames that end at an offset outgrow the preallocated space.
func (s *segment) needsPreallocation(end int64) bool {
	return s.preallocates && end > s.allocated
}

// preallocate extends the file, whose length is end. A small file doubles.
func (s *segment) preallocate(end int64) {
	s.allocated = s.extend(end, min(end, allocationStep))
}

// extend appends n zeros to the file, whose length is end. It returns the new value of
// s.allocated.
func (s *segment) extend(end, n int64) (allocated int64) {
	var err error
	if f, ok := s.file.(vfs.Allocator); ok {
		err = f.Allocate(end, end+n)
	} else {
		_, err = s.file.WriteAt(zeros[:n], end)
	}
	if err == nil {
		s.setFileSize(end + n)
		return end + n
	}
	if size, err := s.file.Size(); err == nil {
		s.setFileSize(size)
	}
	return allocationStopped
}

// extendsAhead reports whether a segment is worth extending in the background. It is not if each
// append waits for a sync anyway.
func (a *appender) extendsAhead(seg *segment) bool {
	return seg.preallocates && !a.env.syncsEachAppend() && !a.env.Reserve.IsDepleted()
}

// An extension is a step of preallocation in the background.
type extension struct {
	running   ctxsync.Mutex // held until the step has ended
	size      int64
	allocated int64 // segment.allocated before the step, and then after it
}

// scheduleExtension starts to extend the active segment when little space is left. Small files are
// left to the writer. a.mu is held.
func (a *appender) scheduleExtension() {
	seg := a.set.active
	size, lead := int64(allocationStep), int64(allocationStep/2)
	if seg.isBusy {
		size, lead = busyStep, busyStep
	}
	left := seg.allocated - seg.end // negative if frames were appended without preallocation
	if seg.extension != nil || left > lead || left < 0 {
		return
	}
	if seg.allocated < allocationStep || seg.allocated >= a.set.rotateAt || !a.extendsAhead(seg) {
		return
	}
	step := &extension{size: size, allocated: seg.allocated}
	step.running.Lock()
	if started := a.work.start(func() { step.run(seg) }); started {
		seg.extension = step
	}
}

func (e *extension) run(seg *segment) {
	defer e.running.Unlock()
	// Extending the file would hide that another process has truncated it.
	if seg.checkInPlace() != nil {
		return // the append that needs the space reports the error
	}
	e.allocated = seg.extend(e.allocated, e.size)
}

// awaitExtension waits for the extension in progress, if any, and adopts its space.
func (s *segment) awaitExtension() {
	if s.extension == nil {
		return
	}
	s.extension.running.Lock()
	s.allocated = s.extension.allocated
	s.extension = nil
}
