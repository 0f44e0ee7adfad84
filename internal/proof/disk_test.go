package proof

import (
	"errors"
	"flag"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var crashAll = flag.Bool("crash.all", false, "crash and fail at every disk call instead of some")

// A syncPolicy is a sync option, with the writes that a power cut may lose under it.
type syncPolicy struct {
	option kv.OpenOption
	weak   bool          // a power cut may lose the newest writes of each bucket
	every  time.Duration // if not 0, writes that are older than this are durable
	mapped bool          // files claim to be mapped, so that the store preallocates segments

	compress bool // see filePlace
}

const syncInterval = 2 * time.Second

var syncPolicies = map[string]syncPolicy{
	"always": {option: kv.SyncAlways()},
	"every":  {option: kv.SyncEvery(syncInterval), weak: true, every: syncInterval},
	"never":  {option: kv.SyncNever(), weak: true},
	"mapped": {option: kv.SyncEvery(syncInterval), weak: true, every: syncInterval, mapped: true},

	// Compression does not depend on the policy, so a strong and a weak one suffice.
	"always compressed": {option: kv.SyncAlways(), compress: true},
	"mapped compressed": {option: kv.SyncEvery(syncInterval), weak: true, every: syncInterval, mapped: true, compress: true},
}

// testedPolicies are those that the tests run with. Quick runs have only the default.
var testedPolicies = testsize.Only(syncPolicies, "always")

// bubbleStart is the time at which every testing/synctest bubble begins.
var bubbleStart = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// open opens a database with the policy. The caller closes it.
func (p *syncPolicy) open(disk *crashfs.FS) (*filePlace, error) {
	var fsys vfs.FS = disk
	if p.mapped {
		fsys = mappedFS{disk}
	}
	place, err := kvtest.OpenEngine(func() (*kv.DB, error) {
		return openCompacting(fsys, "parent/db", p.option)
	})
	if err != nil {
		return nil, err
	}
	place.Start = bubbleStart
	return &filePlace{place, p.compress}, nil
}

// A mappedFS is a file system whose files only claim to be mapped. That is sufficient, because a
// crash has the same effect on stores to mapped memory as on write calls.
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

// isSegmentSync reports whether a call syncs a segment of a log.
func isSegmentSync(c crashfs.Call) bool {
	return c.Kind == crashfs.Sync && strings.HasSuffix(c.Name, ".seg")
}

// A recording is a list of operations with the answers of the model.
type recording struct {
	steps  []kvtest.Step
	states []*Model // before each step, and at the end
}

// record runs operations on the model. It shortens each sleep to the next deadline, so that each
// disk call has one state before it and one after it.
func record(ops []kvtest.Op) (r recording) {
	m := NewModel(bubbleStart)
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
	steps := r.steps[:min(n, len(r.steps))]
	return kvtest.Script{Name: "recording", Promise: "A disk loses nothing.", Steps: steps}.String()
}

// A diskRun plays a recording on a simulated disk.
type diskRun struct {
	recording
	policy            syncPolicy
	disk              *crashfs.FS
	place             *filePlace
	overlapCompaction bool // steps do not wait for compaction

	mu     sync.Mutex // guards the fields below
	at     int        // the step in progress
	closed int        // the newest state that Close has made durable, before any expiry in Open
}

func newDiskRun(ops []kvtest.Op, policy syncPolicy) *diskRun {
	return &diskRun{recording: record(ops), policy: policy, disk: crashfs.New()}
}

func (r *diskRun) open() (err error) {
	r.place, err = r.policy.open(r.disk)
	return err
}

// play runs the remaining steps. It stops at the first answer that differs from the model's, and
// returns it. It is ok if there is none.
func (r *diskRun) play() (answer string, ok bool) {
	for r.at < len(r.steps) {
		step := r.steps[r.at]
		answer := r.place.Do(step.Op)
		if answer != step.Answer {
			return answer, false
		}
		if !r.overlapCompaction {
			synctest.Wait()
		}
		r.next()
	}
	return "", true
}

// position is for goroutines other than the one that runs the steps.
func (r *diskRun) position() (at, closed int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.at, r.closed
}

// next advances to the next step.
func (r *diskRun) next() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.steps[r.at].Op.Do == "reopen" {
		r.closed = r.at
	}
	r.at++
}

// shrinkOnFailure fails the test if errorOf returns an error. It first spends up to a minute on
// minimizing the operations.
func shrinkOnFailure(t *testing.T, ops []kvtest.Op, errorOf func([]kvtest.Op) error) {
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
