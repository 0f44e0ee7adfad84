package proof

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A diskFault is a failure mode of a disk.
type diskFault struct {
	cause   error
	lasting bool // the fault lasts until the disk is repaired

	// cases returns the number of variants, given the disk after a run without a fault.
	cases func(*crashfs.FS) int
	// inject sets up variant n on a new disk.
	inject func(disk *crashfs.FS, n int, rng *rand.Rand)
}

var diskFaults = map[string]diskFault{
	"one call":   {cause: syscall.EIO, cases: (*crashfs.FS).Calls, inject: injectOneFailure},
	"some syncs": {cause: syscall.EIO, cases: (*crashfs.FS).Calls, inject: injectSyncFailures},
	"all writes": {cause: syscall.EIO, lasting: true, cases: (*crashfs.FS).Calls, inject: injectReadOnly},
	"full":       {cause: syscall.ENOSPC, lasting: true, cases: capacitySteps, inject: injectCapacity},
}

const (
	capacityStep = 29 // bytes between two variants of "full"
	maxFailures  = 8  // of "some syncs"
)

// injectOneFailure fails the call after the first n. A write may be partial.
func injectOneFailure(disk *crashfs.FS, n int, rng *rand.Rand) {
	disk.SetRand(rng) // for syncs
	disk.FailShort(n+1, rng.IntN(300), syscall.EIO)
}

// injectSyncFailures fails the first sync after n calls, and a random subset of the next ones.
func injectSyncFailures(disk *crashfs.FS, n int, rng *rand.Rand) {
	disk.SetRand(rng)
	failing := rng.Uint64() | 1 // one bit for each sync
	var syncs atomic.Int32
	disk.Before(func(c crashfs.Call) {
		if c.N <= n || c.Kind != crashfs.Sync {
			return
		}
		i := syncs.Add(1) - 1
		if i < maxFailures && failing>>i&1 == 1 {
			disk.Fail(c.N, syscall.EIO)
		}
	})
}

// injectReadOnly fails all changes after n more calls.
func injectReadOnly(disk *crashfs.FS, n int, rng *rand.Rand) {
	disk.SetRand(rng)
	disk.FailFrom(disk.Calls()+n+1, syscall.EIO)
}

// injectCapacity limits the disk to n steps.
func injectCapacity(disk *crashfs.FS, n int, _ *rand.Rand) {
	disk.SetCapacity(int64(n) * capacityStep)
}

// capacitySteps returns the total size of the files, in steps.
func capacitySteps(disk *crashfs.FS) int {
	bytes := 0
	for _, f := range disk.Files() {
		bytes += int(f.Size)
	}
	return bytes / capacityStep
}

// If a disk fails, no acknowledged write is lost.
func TestFault(t *testing.T) {
	for name, policy := range testedPolicies {
		for what, fault := range testsize.Some(diskFaults, "one call", "full") {
			t.Run(name+"/"+what, func(t *testing.T) {
				t.Parallel()
				ops := readBeforeCopies(randomOps(*seed, testsize.Pick(50, 100), Profile{Skip: watchOps, Values: largeValues}))
				shrinkOnFailure(t, ops, func(ops []kvtest.Op) error {
					return failSome(t, ops, policy, fault)
				})
			})
		}
	}
}

// readBeforeCopies inserts reads of the buckets before each copy. After a fault, limit markers are
// late, and a copy without them has other revisions than in the model. The reads detect the missing
// markers: see checkError.
func readBeforeCopies(ops []kvtest.Op) (all []kvtest.Op) {
	for _, op := range ops {
		if op.Do == "copy-bucket" {
			all = append(all, kvtest.Op{Do: "dump"}, kvtest.Op{Do: "dump", Bucket: otherBucket})
		}
		all = append(all, op)
	}
	return all
}

// A bucket can be deleted when the disk is full, which frees space.
func TestDeleteBucketOnFullDisk(t *testing.T) {
	disk := crashfs.New()
	place := onDisk(t, disk)
	for _, name := range []string{"", otherBucket} {
		require.Equal(t, "ok", place.Do(kvtest.Op{Do: "create-bucket", Bucket: name}))
		require.Equal(t, "1", place.Do(kvtest.Op{Do: "put", Bucket: name, Key: "k"}))
	}
	disk.SetCapacity(0)
	require.Equal(t, "ok", place.Do(kvtest.Op{Do: "delete-bucket", Bucket: otherBucket}))
	disk.SetCapacity(-1)
	require.Equal(t, "2", place.Do(kvtest.Op{Do: "put", Key: "k"}))
}

// failSome runs operations once without a fault, and then with a sample of the fault's variants.
func failSome(t *testing.T, ops []kvtest.Op, policy syncPolicy, fault diskFault) (err error) {
	cases := 0
	synctest.Test(t, func(*testing.T) {
		r := newDiskRun(ops, policy)
		err = r.playBroken(fault)
		cases = fault.cases(r.disk)
	})
	if err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for _, n := range rng.Perm(cases)[:min(cases, sampleSize(7))] {
		r := newDiskRun(ops, policy)
		synctest.Test(t, func(t *testing.T) {
			if fault.lasting {
				makeDurableDirs(t, r.disk)
			}
			fault.inject(r.disk, n, rng)
			err = r.playBroken(fault)
		})
		if err != nil {
			return fmt.Errorf("%s\n%s, case %d: %w", r.first(r.at+1), fault.cause, n, err)
		}
	}
	return nil
}

// makeDurableDirs creates the directory of the database. If Open created it, a lasting fault could
// leave the parent unsynced, and a later Open does not change the parent.
func makeDurableDirs(t *testing.T, disk *crashfs.FS) {
	require.NoError(t, disk.MakeDir("parent"))
	require.NoError(t, disk.MakeDir("parent/db"))
	require.NoError(t, vfs.SyncDir(disk, ""))
	require.NoError(t, vfs.SyncDir(disk, "parent"))
}

// playBroken runs the recording up to a permanent error. Then it repairs the disk, and checks its
// contents.
func (r *diskRun) playBroken(fault diskFault) error {
	if err := r.open(); err != nil {
		return r.checkRepaired(fault, err)
	}
	err := r.playWithRetries(fault)
	closeErr := r.place.DB().Close()
	return errors.Join(err, r.checkRepaired(fault, closeErr))
}

// playWithRetries runs the steps until all are done, or a step fails permanently.
func (r *diskRun) playWithRetries(fault diskFault) error {
	for {
		answer, ok := r.play()
		if ok {
			return nil
		}
		stopped, err := r.checkError(fault, answer)
		if stopped || err != nil {
			return err
		}
	}
}

// checkError checks an answer that differs from the model's because the disk has failed:
//
//   - An operation that returns the error of the disk has changed nothing. It can be retried.
//   - An operation that returns ErrReadOnly made the database read-only, or an earlier one did.
//     Reads show all acknowledged writes and no other.
//
// It reports whether the run must stop.
func (r *diskRun) checkError(fault diskFault, answer string) (stopped bool, err error) {
	step := r.steps[r.at]
	failed := answer == notWritten || strings.Contains(answer, fault.cause.Error())
	isReadOnly := r.place.Do(kvtest.Op{Do: "delete-bucket", Bucket: "none"}) == readOnly
	lacksMarker := !failed && slices.Contains(nonWrites, step.Op.Do) // a limit marker is written later
	switch {
	case !failed && !lacksMarker && !(isReadOnly && answer == readOnly):
		return true, fmt.Errorf("got %s", answer)
	case step.Op.Do == "reopen":
		return true, nil
	case isReadOnly:
		return true, r.checkReadOnly(fault)
	case fault.lasting || lacksMarker:
		return true, r.checkVisible(r.states[r.at])
	}
	for range maxFailures {
		answer = r.place.Do(step.Op)
		if answer != notWritten {
			break
		}
	}
	if answer == readOnly {
		return true, r.checkReadOnly(fault)
	}
	if answer != step.Answer {
		return true, fmt.Errorf("got %s on a retry", answer)
	}
	r.next()
	return false, nil
}

// checkReadOnly checks a database that has become read-only in this step.
func (r *diskRun) checkReadOnly(fault diskFault) error {
	changes := []string{"create-bucket", "update-bucket", "put", "purge", "purge-deletes", "delete-bucket"}
	for _, do := range changes {
		for _, name := range bucketNames(r.place) {
			op := kvtest.Op{Do: do, Key: "k", Bucket: name}
			if do == "update-bucket" {
				op.History = 60
			}
			if answer := r.place.Do(op); answer != readOnly {
				return fmt.Errorf("after the error %v returns %s", op, answer)
			}
		}
	}
	_, err := r.place.DB().CreateBucket(context.Background(), kv.Config{Bucket: "new"})
	if !errors.Is(err, fault.cause) {
		return fmt.Errorf("the error does not have the cause: %w", err)
	}
	if replaces(r.steps[r.at].Op) && r.checkVisible(r.states[r.at+1]) == nil {
		return nil
	}
	return r.checkVisible(r.states[r.at])
}

// replaces reports whether a failed operation may take effect, because it replaces a file or a
// directory before other steps.
func replaces(op kvtest.Op) bool {
	switch op.Do {
	case "update-bucket", "create-or-update-bucket", "delete-bucket", "copy-bucket":
		return true
	}
	return false
}

// checkVisible returns an error unless readers see a state.
func (r *diskRun) checkVisible(state *Model) error {
	state = state.Clone()
	state.expireAt(time.Now())
	if got, want := visible(r.place), visible(state); got != want {
		return fmt.Errorf("after the error the database has\n%s\nwant\n%s", got, want)
	}
	return nil
}

// visible returns the revisions that readers see. It omits limit markers, which a read-only
// database does not write.
func visible(p kvtest.Place) (text string) {
	for _, name := range bucketNames(p) {
		dump := p.Do(kvtest.Op{Do: "dump", Bucket: name, Details: true})
		for line := range strings.SplitSeq(dump, "\n") {
			isLimitMarker := strings.Contains(line, " PURGE ") && strings.Contains(line, " expires=")
			if line != "none" && !isLimitMarker {
				text += name + " " + line + "\n"
			}
		}
	}
	return text
}

// checkRepaired repairs the disk after the database was closed, and checks a crash at that moment.
// closeErr is the error of Close, or of an Open that failed.
func (r *diskRun) checkRepaired(fault diskFault, closeErr error) error {
	if closeErr != nil && !errors.Is(closeErr, fault.cause) {
		return closeErr
	}
	if open := r.disk.Unclosed(); len(open) > 0 {
		return fmt.Errorf("files that are not closed: %v", open)
	}
	r.disk.FailFrom(0, nil)
	r.disk.SetCapacity(-1)
	c := r.crash(crashfs.Call{N: r.disk.Calls() + 1})
	c.lateMarkers = true
	c.floor = r.closed // the fault may have prevented later syncs
	for c.from > 0 && onlyExpires(r.steps[c.from-1].Op) {
		c.from-- // an expiry may not be durable, and then happens again
	}
	finished := r.at == len(r.steps)
	reopenFailed := !finished && r.steps[r.at].Op.Do == "reopen"
	if closeErr == nil && !reopenFailed { // a successful Close makes everything durable
		c.floor = c.from
	}
	storeFailed := fault.lasting || errors.Is(closeErr, store.ErrFailed)
	if !finished && !storeFailed && !replaces(r.steps[r.at].Op) {
		c.to = r.at // the failed write was rolled back
	}
	return c.check()
}

// onlyExpires reports whether an operation changes nothing, except that revisions may expire.
func onlyExpires(op kvtest.Op) bool { return op.Do == "sleep" || slices.Contains(nonWrites, op.Do) }
