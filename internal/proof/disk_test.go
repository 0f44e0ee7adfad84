package proof

import (
	"errors"
	"flag"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var crashAll = flag.Bool("crash.all", false, "crash and fail at every disk call instead of some")

// A syncPolicy is a sync policy, and what a power cut may remove under it.
type syncPolicy struct {
	option kv.OpenOption
	weak   bool          // the newest writes of each bucket
	every  time.Duration // if not 0, only writes that are not older
	mapped bool          // files claim to be mapped, so that the store preallocates segments
}

var syncPolicies = map[string]syncPolicy{
	"always": {option: kv.SyncAlways()},
	"every":  {option: kv.SyncEvery(2 * time.Second), weak: true, every: 2 * time.Second},
	"never":  {option: kv.SyncNever(), weak: true},
	"mapped": {option: kv.SyncEvery(2 * time.Second), weak: true, every: 2 * time.Second, mapped: true},
}

// midnight is the time at which every testing/synctest bubble begins.
var midnight = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// open opens a database. Segments have the least size, so that they are rotated and compacted often.
func (p *syncPolicy) open(disk *crashfs.FS) (*kvtest.Engine, error) {
	var fsys vfs.FS = disk
	if p.mapped {
		fsys = mappedFS{disk}
	}
	place, err := kvtest.OpenEngine(func() (*kv.DB, error) {
		return kv.Open("parent/db", kv.FileSystem(fsys), kv.SegmentSize(4096), kv.CompactAt(0.2), p.option)
	})
	if err == nil {
		place.Start = midnight
	}
	return place, err
}

// A mappedFS is a file system whose files claim to be mapped. They are not, but a crash has the same
// effect on stores to mapped memory as on write calls.
type mappedFS struct{ vfs.FS }

type mappedFile struct{ vfs.File }

func (mappedFile) Map(int64, bool) error { return nil }
func (mappedFile) Detach() error         { return errors.ErrUnsupported }

func (f mappedFS) Create(name string) (vfs.File, error)    { return mapped(f.FS.Create(name)) }
func (f mappedFS) Open(name string) (vfs.File, error)      { return mapped(f.FS.Open(name)) }
func (f mappedFS) OpenWrite(name string) (vfs.File, error) { return mapped(f.FS.OpenWrite(name)) }

func mapped(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return mappedFile{file}, nil
}

// A recording is a list of operations with the answers of the model.
type recording struct {
	steps  []kvtest.Step
	states []*Model // before each step, and at the end
}

// record plays operations on the model. A sleep ends when the next revision expires, so that each
// disk call has one state before it and one after it.
func record(ops []kvtest.Op) (r recording) {
	m := NewModel(midnight)
	r.states = []*Model{m.Clone()}
	for _, op := range ops {
		if op.Do == "sleep" {
			op.For = m.nextDeadline(m.now.Add(op.For)).Sub(m.now)
		}
		r.steps = append(r.steps, kvtest.Step{Op: op, Answer: m.Do(op)})
		r.states = append(r.states, m.Clone())
	}
	return r
}

// first returns the first n steps as a script.
func (r *recording) first(n int) string {
	return kvtest.Script{Name: "recording", Promise: "A disk loses nothing.", Steps: r.steps[:min(n, len(r.steps))]}.String()
}

// A diskRun plays a recording on a simulated disk.
type diskRun struct {
	recording
	policy syncPolicy
	disk   *crashfs.FS
	place  *kvtest.Engine
	hasty  bool // steps do not wait for compaction

	mu     sync.Mutex // guards what follows
	at     int        // the step in progress
	closed int        // the newest state that Close has made durable; what expires during opening is not in it
}

func newDiskRun(ops []kvtest.Op, policy syncPolicy) *diskRun {
	return &diskRun{recording: record(ops), policy: policy, disk: crashfs.New()}
}

func (r *diskRun) open() (err error) {
	r.place, err = r.policy.open(r.disk)
	return err
}

// play makes steps until one has another answer than that of the model, and returns it. It returns ok
// at the end.
func (r *diskRun) play() (answer string, ok bool) {
	for r.at < len(r.steps) {
		step := r.steps[r.at]
		if answer := r.place.Do(step.Op); answer != step.Answer {
			return answer, false
		}
		if !r.hasty {
			synctest.Wait()
		}
		r.next()
	}
	return "", true
}

func (r *diskRun) position() (at, closed int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.at, r.closed
}

func (r *diskRun) next() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.steps[r.at].Op.Do == "reopen" {
		r.closed = r.at
	}
	r.at++
}

// shorten fails if operations have an error. It reports one for as few of them as it finds.
func shorten(t *testing.T, ops []kvtest.Op, errorOf func([]kvtest.Op) error) {
	t.Helper()
	var last error
	start := time.Now()
	fails := func(ops []kvtest.Op) bool {
		if time.Since(start) > time.Minute {
			return false
		}
		err := errorOf(ops)
		if err != nil {
			last = err
		}
		return err != nil
	}
	if fails(ops) {
		Shrink(ops, fails)
		t.Fatal(last)
	}
}
