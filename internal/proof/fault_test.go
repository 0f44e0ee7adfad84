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
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A diskFault is a way for a disk to fail.
type diskFault struct {
	cause   error
	lasting bool // until the disk is repaired
	cases   func(*crashfs.FS) int
	begin   func(disk *crashfs.FS, n int, rng *rand.Rand) // for n below cases
}

var diskFaults = map[string]diskFault{
	"one call": {cause: syscall.EIO, cases: (*crashfs.FS).Calls, begin: func(disk *crashfs.FS, n int, rng *rand.Rand) {
		disk.SetRand(rng) // for syncs
		disk.FailShort(n+1, rng.IntN(300), syscall.EIO)
	}},
	"some syncs": {cause: syscall.EIO, cases: (*crashfs.FS).Calls, begin: func(disk *crashfs.FS, n int, rng *rand.Rand) {
		disk.SetRand(rng)
		chosen := rng.Uint64()
		var syncs atomic.Int32
		disk.Before(func(c crashfs.Call) {
			if c.N > n && c.Kind == crashfs.Sync {
				if i := syncs.Add(1) - 1; i == 0 || i < maxFailures && chosen>>i&1 == 1 {
					disk.Fail(c.N, syscall.EIO)
				}
			}
		})
	}},
	"all writes": {cause: syscall.EIO, lasting: true, cases: (*crashfs.FS).Calls, begin: func(disk *crashfs.FS, n int, rng *rand.Rand) {
		disk.SetRand(rng)
		disk.FailFrom(disk.Calls()+n+1, syscall.EIO)
	}},
	"full": {cause: syscall.ENOSPC, lasting: true, cases: size, begin: func(disk *crashfs.FS, n int, _ *rand.Rand) {
		disk.SetCapacity(int64(n) * sizeStep)
	}},
}

const (
	sizeStep    = 29 // bytes
	maxFailures = 8  // of "some syncs"
)

// size returns how full a disk is, in steps.
func size(disk *crashfs.FS) (n int) {
	for _, f := range disk.Files() {
		n += int(f.Size)
	}
	return n / sizeStep
}

// If a disk fails, no acknowledged write is lost.
func TestFault(t *testing.T) {
	for name, policy := range syncPolicies {
		for what, fault := range diskFaults {
			t.Run(name+"/"+what, func(t *testing.T) {
				t.Parallel()
				ops := lookBeforeCopies(random(*seed, 100, Profile{Skip: []string{"watch", "read", "stop"}, Values: 600}))
				shorten(t, ops, func(ops []kvtest.Op) error { return failSome(t, ops, policy, fault) })
			})
		}
	}
}

// lookBeforeCopies reads the buckets before each copy. Limit markers are late after a fault, and a copy without them has
// other revisions than the model's. The read shows that they are missing: see checkError.
func lookBeforeCopies(ops []kvtest.Op) (all []kvtest.Op) {
	for _, op := range ops {
		if op.Do == "copy-bucket" {
			all = append(all, kvtest.Op{Do: "dump"}, kvtest.Op{Do: "dump", Bucket: "other"})
		}
		all = append(all, op)
	}
	return all
}

// A bucket can be deleted when the disk is full, which frees space.
func TestDeleteBucketOnFullDisk(t *testing.T) {
	disk := crashfs.New()
	place := onDisk(t, disk)
	for _, name := range []string{"", "other"} {
		require.Equal(t, "ok", place.Do(kvtest.Op{Do: "create-bucket", Bucket: name}))
		require.Equal(t, "1", place.Do(kvtest.Op{Do: "put", Bucket: name, Key: "k"}))
	}
	disk.SetCapacity(0)
	require.Equal(t, "ok", place.Do(kvtest.Op{Do: "delete-bucket", Bucket: "other"}))
	disk.SetCapacity(-1)
	require.Equal(t, "2", place.Do(kvtest.Op{Do: "put", Key: "k"}))
}

// failSome plays operations on disks that fail at different times.
func failSome(t *testing.T, ops []kvtest.Op, policy syncPolicy, fault diskFault) (err error) {
	cases := 0
	synctest.Test(t, func(*testing.T) {
		r := newDiskRun(ops, policy)
		err = r.playBroken(fault)
		cases = fault.cases(r.disk)
	})
	rng := rand.New(rand.NewPCG(1, 1))
	for i, n := range rng.Perm(cases) {
		if err != nil || i == atMost(7) {
			break
		}
		synctest.Test(t, func(*testing.T) {
			r := newDiskRun(ops, policy)
			if fault.lasting { // otherwise the parent could stay unsynced, and Open changes nothing in it
				err = errors.Join(r.disk.MakeDir("parent"), r.disk.MakeDir("parent/db"), vfs.SyncDir(r.disk, ""), vfs.SyncDir(r.disk, "parent"))
			}
			fault.begin(r.disk, n, rng)
			if err = r.playBroken(fault); err != nil {
				err = fmt.Errorf("%s\n%s, case %d: %w", r.first(r.at+1), fault.cause, n, err)
			}
		})
	}
	return err
}

// playBroken plays the recording up to an error that lasts. Then it repairs the disk, and looks what
// is there.
func (r *diskRun) playBroken(fault diskFault) error {
	err := r.open()
	if err != nil {
		return r.checkRepaired(fault, err)
	}
	for {
		answer, ok := r.play()
		if ok {
			return r.checkRepaired(fault, r.place.DB().Close())
		}
		if ended, err := r.checkError(fault, answer); err != nil || ended {
			return errors.Join(err, r.checkRepaired(fault, r.place.DB().Close()))
		}
	}
}

// checkError checks an answer that differs from that of the model because the disk has failed. These
// are the rules:
//
//   - An operation that returns the error of the disk has changed nothing. It can be repeated.
//   - An operation that returns ErrReadOnly made the database read-only, or an earlier one did. Reads
//     show all acknowledged writes and no other.
//
// It reports whether the run has ended.
func (r *diskRun) checkError(fault diskFault, answer string) (ended bool, err error) {
	step := r.steps[r.at]
	failed := answer == notWritten || strings.Contains(answer, fault.cause.Error())
	probe := kvtest.Op{Do: "delete-bucket", Bucket: "none"}
	isReadOnly := r.place.Do(probe) == readOnly
	lacksMarker := !failed && slices.Contains(notOnDisk, step.Op.Do) // a limit marker is written later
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
		if answer = r.place.Do(step.Op); answer != notWritten {
			break
		}
	}
	if answer == readOnly {
		return true, r.checkReadOnly(fault)
	}
	if answer != step.Answer {
		return true, fmt.Errorf("got %s when it was repeated", answer)
	}
	r.next()
	return false, nil
}

var (
	readOnly   = kvtest.ErrorAnswer(kv.ErrReadOnly)
	notWritten = kvtest.ErrorAnswer(kv.ErrNotWritten)
)

// checkReadOnly checks a database that has become read-only in this step.
func (r *diskRun) checkReadOnly(fault diskFault) error {
	for _, do := range []string{"create-bucket", "update-bucket", "put", "purge", "purge-deletes", "delete-bucket"} {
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
	if _, err := r.place.DB().CreateBucket(context.Background(), kv.Config{Bucket: "new"}); !errors.Is(err, fault.cause) {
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
	return slices.Contains([]string{"update-bucket", "create-or-update-bucket", "delete-bucket", "copy-bucket"}, op.Do)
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

// visible returns the revisions that a place shows, without limit markers: a read-only database does
// not write them.
func visible(p kvtest.Place) (text string) {
	for _, name := range bucketNames(p) {
		for line := range strings.SplitSeq(p.Do(kvtest.Op{Do: "dump", Bucket: name, Details: true}), "\n") {
			if line != "none" && !(strings.Contains(line, " PURGE ") && strings.Contains(line, " expires=")) {
				text += name + " " + line + "\n"
			}
		}
	}
	return text
}

// checkRepaired repairs the disk after the database was closed, and crashes.
func (r *diskRun) checkRepaired(fault diskFault, closed error) error {
	if closed != nil && !errors.Is(closed, fault.cause) {
		return closed
	}
	if open := r.disk.Unclosed(); len(open) > 0 {
		return fmt.Errorf("files that are not closed: %v", open)
	}
	r.disk.FailFrom(0, nil)
	r.disk.SetCapacity(-1)
	c := r.crash(crashfs.Call{N: r.disk.Calls() + 1})
	c.lateMarkers = true
	c.floor = r.closed // the fault may have prevented later syncs
	for c.from > 0 && (r.steps[c.from-1].Op.Do == "sleep" || slices.Contains(notOnDisk, r.steps[c.from-1].Op.Do)) {
		c.from-- // an expiry may not be durable, and then happens again
	}
	if closed == nil && (r.at == len(r.steps) || r.steps[r.at].Op.Do != "reopen") { // no Close has failed
		c.floor = c.from
	}
	if !fault.lasting && !errors.Is(closed, store.ErrFailed) && r.at < len(r.steps) && !replaces(r.steps[r.at].Op) {
		c.to = r.at // the failed write was removed again
	}
	return c.check()
}
