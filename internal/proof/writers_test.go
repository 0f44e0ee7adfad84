package proof

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// sharedBucket is the bucket of concurrent writers.
const sharedBucket = "shared"

// writers apply batches to one bucket concurrently.
type writers struct {
	place kvtest.Place
	start *Model // the state before the first batch

	mu      sync.Mutex    // guards the fields below
	n       int           // how many batches have begun
	done    []batch       // acknowledged
	pending map[int]batch // by writer
}

// A batch is an apply operation. No other writer writes its first key.
type batch struct {
	op       kvtest.Op
	answer   string
	revision uint64 // the first one
}

func newWriters(place kvtest.Place) *writers {
	return newWritersWith(place, kvtest.Op{Do: "create-bucket", Bucket: sharedBucket, History: 3})
}

// newWritersWith is like newWriters, with the operation that creates the shared bucket.
func newWritersWith(place kvtest.Place, create kvtest.Op) *writers {
	w := &writers{place: place, start: NewModel(bubbleStart), pending: map[int]batch{}}
	w.start.Do(create)
	place.Do(create)
	return w
}

// write applies a batch. It returns the answer if that is an error.
func (w *writers) write(writer int) (failure string) {
	b := w.begin(writer)
	b.answer = w.place.Do(b.op)
	first, _, _ := strings.Cut(b.answer, " ")
	revision, err := strconv.ParseUint(first, 10, 64)
	if err != nil {
		return b.answer
	}
	b.revision = revision
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.pending, writer)
	w.done = append(w.done, b)
	return ""
}

// begin returns a new batch for a writer.
func (w *writers) begin(writer int) batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.n++
	own := fmt.Sprint("w", writer)
	put := func(key string, size int) kvtest.Op {
		return kvtest.Op{Do: "put", Key: key, Value: fmt.Sprint(w.n, strings.Repeat("v", size))}
	}
	ops := []kvtest.Op{
		put(own, 0),
		put("common", rand.IntN(300)),
		put(own+".a", rand.IntN(300)),
		{Do: []string{"delete", "purge"}[w.n%2], Key: fmt.Sprint(own, ".", w.n%5)},
	}
	length := 2 + w.n%3
	b := batch{op: kvtest.Op{Do: "apply", Bucket: sharedBucket, Batch: ops[:length]}}
	w.pending[writer] = b
	return b
}

// copy returns a copy that does not change.
func (w *writers) copy() *writers {
	w.mu.Lock()
	defer w.mu.Unlock()
	return &writers{start: w.start, done: slices.Clone(w.done), pending: maps.Clone(w.pending)}
}

// newest returns the first revision of the newest batch that is acknowledged.
func (w *writers) newest() (newest uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, b := range w.done {
		newest = max(newest, b.revision)
	}
	return newest
}

// check checks that p contains all batches up to some revision, which is not less than least.
// Unacknowledged batches may be present or absent. It returns the matching state of the model.
func (w *writers) check(p kvtest.Place, least uint64) (*Model, error) {
	dump := kvtest.Op{Do: "dump", Bucket: sharedBucket}
	found := p.Do(dump)
	newest := uint64(0)
	revisions := map[string]uint64{} // by "key=value"
	for line := range strings.SplitSeq(found, "\n") {
		revision, entry, _ := strings.Cut(line, " ")
		newest, _ = strconv.ParseUint(revision, 10, 64)
		revisions[entry] = newest
	}
	if newest < least {
		return nil, fmt.Errorf("revision %d is missing in\n%s", least, found)
	}
	present := slices.DeleteFunc(slices.Clone(w.done), func(b batch) bool { return b.revision > newest })
	for _, b := range w.pending {
		first := b.op.Batch[0]
		b.revision = revisions[first.Key+"="+first.Value]
		if b.revision > 0 {
			present = append(present, b)
		}
	}
	slices.SortFunc(present, func(a, b batch) int { return cmp.Compare(a.revision, b.revision) })
	m := w.start.Clone()
	for _, b := range present {
		answer := m.Do(b.op)
		if b.answer != "" && answer != b.answer {
			return nil, fmt.Errorf("%v returned %s, want %s", b.op, b.answer, answer)
		}
	}
	if want := m.Do(dump); found != want {
		return nil, fmt.Errorf("found\n%s\nwant\n%s", found, want)
	}
	return m, nil
}

// run starts five writers. Each applies n batches, or stops at its first failure. It returns the
// failure of each writer, or "".
func (w *writers) run(n int, pause func()) []string {
	failures := make([]string, 5)
	var running sync.WaitGroup
	for i := range failures {
		running.Go(func() {
			for range n {
				failures[i] = w.write(i)
				if failures[i] != "" {
					return
				}
				pause()
			}
		})
	}
	running.Wait()
	return failures
}

// jitter sleeps for one of a few durations, so that writers often share a group commit.
func jitter() { time.Sleep(time.Duration(rand.IntN(3)) * 100 * time.Millisecond) }

// A crash during concurrent writes leaves all batches up to some revision.
func TestCrashDuringConcurrentWrites(t *testing.T) {
	for name, policy := range testedPolicies {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { crashDuringWrites(t, policy) })
		})
	}
}

func crashDuringWrites(t *testing.T, policy syncPolicy) {
	disk := crashfs.New()
	place, err := policy.open(disk)
	require.NoError(t, err)
	w := newWriters(place)

	type crashPoint struct {
		call         crashfs.Call // the next one
		acknowledged uint64       // the newest revision
		disk         *crashfs.FS
		writers      *writers
	}
	capture := func(call crashfs.Call) crashPoint {
		// The writers continue, so the order matters: the image contains at least the acknowledged
		// revision, and at most the batches that have begun.
		point := crashPoint{call: call, acknowledged: w.newest()}
		point.disk = disk.Everything()
		point.writers = w.copy()
		return point
	}
	rng := rand.New(rand.NewPCG(*seed, 0))
	points := sampleCalls(disk, sampleSize(30), rng, capture, func() {
		require.Empty(t, strings.Join(w.run(50, jitter), ""))
		require.NoError(t, place.DB().Close())
	})
	for _, point := range points {
		for _, image := range crashImages(point.disk, rng) {
			durable := point.acknowledged
			if image.powerCut && policy.weak {
				durable = 0
			}
			err := point.writers.checkDisk(policy, image.disk, durable)
			require.NoError(t, err, "before %v: %s", point.call, image.description)
		}
	}
}

// checkDisk opens a disk, and calls check.
func (w *writers) checkDisk(policy syncPolicy, disk *crashfs.FS, least uint64) error {
	place, err := policy.open(disk)
	if err != nil {
		return err
	}
	_, err = w.check(place, least)
	return errors.Join(err, place.DB().Close())
}

// If the disk breaks during concurrent writes, all of them return. Readers see exactly those that
// are acknowledged.
func TestFaultDuringConcurrentWrites(t *testing.T) {
	for name, policy := range testedPolicies {
		t.Run(name, func(t *testing.T) {
			for range 20 {
				synctest.Test(t, func(t *testing.T) { breakDuringWrites(t, policy) })
			}
		})
	}
}

func breakDuringWrites(t *testing.T, policy syncPolicy) {
	disk := crashfs.New()
	place, err := policy.open(disk)
	require.NoError(t, err)
	w := newWriters(place)
	const maxGoodCalls = 200
	disk.FailFrom(disk.Calls()+1+rand.IntN(maxGoodCalls), syscall.EIO)
	// Each batch needs a disk call, so no writer can finish first, however the batches are grouped.
	for _, failure := range w.run(maxGoodCalls+1, jitter) {
		require.Contains(t, []string{readOnly, notWritten}, failure)
	}
	acknowledged := w.copy()
	clear(acknowledged.pending)
	_, err = acknowledged.check(place, w.newest())
	require.NoError(t, err)
	if err := place.DB().Close(); err != nil { // nil if nothing was left to write
		require.ErrorIs(t, err, syscall.EIO)
	}

	disk.FailFrom(0, nil)
	require.NoError(t, w.checkDisk(policy, disk, w.newest()), "after the disk was repaired")
}

// If some syncs fail during concurrent writes, every power cut leaves a prefix of the batches, and
// a successful Close makes all acknowledged batches durable.
func TestSomeSyncsFailDuringConcurrentWrites(t *testing.T) {
	for name, policy := range testedPolicies {
		t.Run(name, func(t *testing.T) {
			for i := range uint64(min(sampleSize(20), *runs)) {
				synctest.Test(t, func(t *testing.T) { failSomeSyncs(t, policy, *seed+i) })
			}
		})
	}
}

func failSomeSyncs(t *testing.T, policy syncPolicy, seed uint64) {
	disk := crashfs.New()
	place, err := policy.open(disk)
	require.NoError(t, err)
	w := newWriters(place)
	type snapshot struct {
		disk    *crashfs.FS
		writers *writers
	}
	var cuts []snapshot
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(seed, 0))
	disk.Before(func(c crashfs.Call) {
		mu.Lock()
		defer mu.Unlock()
		if isSegmentSync(c) && rng.IntN(20) == 0 {
			disk.Fail(c.N, syscall.EIO)
		}
		if c.Kind.Changes() && rng.IntN(100) == 0 {
			image := disk.Mix(rng)
			cuts = append(cuts, snapshot{disk: image, writers: w.copy()})
		}
	})
	for range 10 {
		for _, failure := range w.run(20, jitter) {
			require.Contains(t, []string{"", readOnly, notWritten}, failure)
		}
	}
	closeErr := place.DB().Close()
	disk.Before(nil)
	if closeErr == nil {
		require.NoError(t, w.checkDisk(policy, disk.Strict(), w.newest()))
	} else {
		require.ErrorIs(t, closeErr, syscall.EIO)
	}
	for _, cut := range cuts {
		require.NoError(t, cut.writers.checkDisk(policy, cut.disk, 0))
	}
}
