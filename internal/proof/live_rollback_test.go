package proof

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A remoteFS is the disk of another machine, which can lose power while this one keeps running.
type remoteFS struct {
	vfs.FS                              // for the methods that a reader does not call
	current *atomic.Pointer[crashfs.FS] // replaced by a power cut
}

func (r remoteFS) List(dir string) ([]string, error)   { return r.current.Load().List(dir) }
func (r remoteFS) Lock(name string) (io.Closer, error) { return r.current.Load().Lock(name) }
func (r remoteFS) Resolve(path string) (string, error) { return r.current.Load().Resolve(path) }

func (r remoteFS) Open(name string) (vfs.File, error) {
	f, err := r.current.Load().Open(name)
	if filepath.Base(name) == progressFile { // a reader keeps this file open, and reopens the others
		f = remoteFile{File: f, fs: r, name: name}
	}
	return f, err
}

// A remoteFile reads from the current disk, even if it was opened before a power cut.
type remoteFile struct {
	vfs.File
	fs   remoteFS
	name string
}

func (f remoteFile) ReadAt(p []byte, off int64) (int, error) {
	current, err := f.fs.current.Load().Open(f.name)
	if err != nil {
		return 0, err
	}
	defer current.Close()
	return current.ReadAt(p, off)
}

// A mirror keeps the values of a bucket by watching it. It resyncs when the bucket was rolled back
// or deleted.
type mirror struct {
	db        *kv.DB
	watcher   *kv.Watcher       // nil if the mirror must resync
	values    map[string]string // nil if the bucket does not exist
	rollbacks int
}

// catchUp applies all pending events.
func (m *mirror) catchUp(ctx context.Context) error {
	for {
		b, err := m.db.Bucket(ctx, kvtest.DefaultBucket) // makes the reader apply new writes
		if errors.Is(err, kv.ErrBucketNotFound) {
			m.watcher = nil
			m.values = nil
			return nil
		}
		if err != nil {
			return err
		}
		if m.watcher == nil {
			m.values = map[string]string{}
			m.watcher, err = b.Watch(ctx, ">")
			if err != nil {
				return err
			}
		}
		err = m.applyEvents()
		switch {
		case errors.Is(err, kv.ErrFutureRevision):
			m.rollbacks++
		case !errors.Is(err, kv.ErrBucketDeleted):
			return err
		}
		m.watcher = nil
	}
}

func (m *mirror) applyEvents() error {
	for {
		e, ok, err := m.watcher.Poll()
		if err != nil || !ok {
			return err
		}
		if e.Operation == kv.Put {
			m.values[e.Key] = string(e.Value)
		} else {
			delete(m.values, e.Key)
		}
	}
}

// A power cut on the writer's machine or a full disk can roll back writes. A mirror that resyncs
// when its watcher says so stays consistent with the bucket.
func TestLiveSetBack(t *testing.T) {
	skip := slices.Concat(watchOps, []string{"sleep", "purge-deletes", "reopen"})
	rollbacks := 0
	for i := range *runs/25 + 1 {
		seed := *seed + uint64(i)
		ops := randomOps(seed, 200, Profile{Values: liveValues(seed), Skip: skip, Evict: evictsAt(seed)})
		synctest.Test(t, func(t *testing.T) {
			r := newRollbackRun(t, seed)
			for _, op := range ops {
				r.step(withoutTTL(op))
			}
			r.requireConsistent()
			require.NoError(t, r.writer.DB().Close())
			rollbacks += r.mirror.rollbacks
		})
	}
	t.Logf("%d rollbacks", rollbacks)
}

// withoutTTL returns an operation whose effect and answer do not depend on time.
func withoutTTL(op kvtest.Op) kvtest.Op {
	MakeTimeIndependent(&op)
	op.TTL = 0
	op.MarkerTTL = 0
	for i := range op.Batch {
		op.Batch[i].TTL = 0
	}
	return op
}

// A rollbackRun is a writer on an unreliable machine, and a mirror on another machine.
type rollbackRun struct {
	t      *testing.T
	rng    *rand.Rand
	policy int // index in livePolicies
	disk   atomic.Pointer[crashfs.FS]
	backup *crashfs.FS // the disk at an earlier time
	writer *kvtest.Engine
	mirror mirror
	steps  []string // for the failure message

	appendFailed bool // a power cut can restore the failed append
}

func newRollbackRun(t *testing.T, seed uint64) *rollbackRun {
	r := &rollbackRun{t: t, rng: rand.New(rand.NewPCG(seed, 1))}
	logTailOnFailure(t, seed, &r.steps)
	r.policy = r.rng.IntN(len(livePolicies))
	r.disk.Store(crashfs.New())
	r.openWriter()
	r.mirror.db = openLive(t, remoteFS{FS: r.disk.Load(), current: &r.disk}, "db")
	r.backup = r.disk.Load().Everything()
	return r
}

func (r *rollbackRun) openWriter() {
	db, err := openCompacting(r.disk.Load(), "db", livePolicies[r.policy])
	require.NoError(r.t, err)
	r.writer = kvtest.NewEngine(db)
}

// The incidents of a step. Each has a probability of 1/incidentOdds.
const (
	cutPower = iota
	failSync
	takeBackup
	restoreBackup

	incidentOdds = 30
)

// step runs an operation on the writer, sometimes with an incident, and usually checks the mirror.
func (r *rollbackRun) step(op kvtest.Op) {
	time.Sleep(time.Microsecond) // so that buckets and revisions differ in their creation times
	incident := r.rng.IntN(incidentOdds)
	r.steps = append(r.steps, fmt.Sprintf("%v (incident %d)", op, incident))
	switch incident {
	case cutPower, restoreBackup:
		r.writer.Do(op)
		r.restartMachine(incident)
	case failSync:
		r.doWithFailedSync(op)
	case takeBackup:
		r.backup = r.disk.Load().Everything()
		require.NoError(r.t, r.writer.DB().Close())
		r.openWriter()
	default:
		r.writer.Do(op)
	}
	if r.rng.IntN(3) > 0 {
		r.requireConsistent()
	}
}

// restartMachine replaces the disk by what a power cut leaves of it, or by the backup.
func (r *rollbackRun) restartMachine(incident int) {
	if r.rng.IntN(2) == 0 {
		r.catchUp()
	}
	oldDB := r.writer.DB()
	image := r.disk.Load().Mix(r.rng)
	if incident == restoreBackup {
		image = r.backup.Everything()
	}
	r.disk.Store(image)
	r.openWriter()
	_ = oldDB.Close()       // it writes to the old disk
	time.Sleep(time.Second) // a real machine takes longer to start

	syncsAlways := r.policy == 0
	if incident == cutPower && syncsAlways && !r.appendFailed {
		before := r.mirror.rollbacks
		r.catchUp()
		require.Equal(r.t, before, r.mirror.rollbacks, "nothing was lost")
	}
}

// doWithFailedSync runs an operation whose frame is written, and cannot be made durable. The mirror
// reads in between.
func (r *rollbackRun) doWithFailedSync(op kvtest.Op) {
	disk := r.disk.Load()
	var injected atomic.Bool
	disk.Before(func(c crashfs.Call) {
		if !isSegmentSync(c) || injected.Swap(true) {
			return
		}
		_ = r.mirror.catchUp(r.t.Context()) // a lasting error fails the next check
		disk.Fail(c.N, syscall.ENOSPC)
	})
	r.writer.Do(op)
	disk.Before(nil)
	r.appendFailed = true

	answer := r.writer.Do(kvtest.Op{Do: "create-or-update-bucket", Bucket: "writable"})
	if isError(answer) {
		_ = r.writer.DB().Close() // it reports the failure again
		r.openWriter()
	}
}

func (r *rollbackRun) catchUp() { require.NoError(r.t, r.mirror.catchUp(r.t.Context())) }

// requireConsistent checks that the reader and the mirror have the contents of the writer.
func (r *rollbackRun) requireConsistent() {
	r.catchUp()
	require.Equal(r.t, Contents(r.writer), Contents(readerFor(r.writer, r.mirror.db)))
	require.Equal(r.t, r.writtenValues(), r.mirror.values)
}

// writtenValues returns the values of the writer's bucket, or nil if it does not exist.
func (r *rollbackRun) writtenValues() map[string]string {
	b, err := r.writer.DB().Bucket(r.t.Context(), kvtest.DefaultBucket)
	if errors.Is(err, kv.ErrBucketNotFound) {
		return nil
	}
	require.NoError(r.t, err)
	values := map[string]string{}
	for e, err := range b.Entries(r.t.Context(), ">") {
		require.NoError(r.t, err)
		values[e.Key] = string(e.Value)
	}
	return values
}
