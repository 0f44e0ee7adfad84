package ondemand_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The bounds that docs/internals/storage.md states for short runs.
const (
	maxSmallFiles = 64 + 8 // those that await a merge, and too few for another
	// Garbage exceeds its share by so many segments, if the runs are alike and if they differ.
	excessOfOneJob, excessOfMixedJobs = 4, 8
)

// smallLogSegment is the size at which a tool with less than 2 MiB of data seals a segment.
const smallLogSegment = toolSegmentSize / 8

// An ending is how a run ends.
type ending string

const (
	closes      ending = "Close"
	exitsLater  ending = "exit after a second"
	exitsAtOnce ending = "exit at once"
)

// A job is what a run does.
type job struct {
	Writes    int
	ValueSize int
	Keys      string // "hot", "one per run", "new" or "old"
	Ending    ending
}

func randomJob(rng *rand.Rand) job {
	between := func(low, high float64) int { return int(low * math.Pow(high/low, rng.Float64())) }
	j := job{
		Writes: 1,
		Keys:   []string{"hot", "one per run", "new", "old"}[rng.IntN(4)],
		Ending: []ending{closes, exitsLater, exitsAtOnce}[rng.IntN(3)],
	}
	if rng.IntN(2) == 0 {
		j.Writes = between(2, 80)
	}
	total := between(20, smallLogSegment/8) // up to twice as much as a run can write without decoding
	j.ValueSize = total / j.Writes
	return j
}

func (j job) key(rng *rand.Rand, run, write int) string {
	switch j.Keys {
	case "hot":
		return "hot"
	case "one per run":
		return fmt.Sprint("run.", run)
	case "new":
		return fmt.Sprint("run.", run, ".", write)
	}
	return onDemandKey(rng.IntN(toolKeys))
}

// runJob runs a job, in the bubble of the tool. Each fsync takes a millisecond, so a step in the
// background does not end before a run that exits at once.
func (x *tool) runJob(t *testing.T, j job, keys []string) {
	x.disk.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.Sync || call.Kind == crashfs.SyncDir {
			time.Sleep(time.Millisecond)
		}
	})
	db, b, err := x.open()
	require.NoError(t, err)
	for _, key := range keys {
		revision, err := b.Put(context.Background(), key, make([]byte, j.ValueSize))
		require.NoError(t, err)
		x.kept[key] = revision
	}
	if j.Ending == exitsLater {
		time.Sleep(time.Second)
	}
	if j.Ending != closes {
		x.disk = x.disk.Everything()
	}
	require.NoError(t, db.Close())
	x.disk.Before(nil)
}

// requireBounds checks the files of a tool, given the sizes of its values.
func (x *tool) requireBounds(t *testing.T, sizes map[string]int, excessSegments int64, when string) {
	const perRecord = 60 // besides the value, and the key in the record and in the index
	var live int64
	for key, size := range sizes {
		live += int64(size + 2*len(key) + perRecord)
	}
	segmentSize := max(smallLogSegment, x.segmentBytes()/16, live/16)
	require.LessOrEqual(t, x.segmentBytes(), live*4/3+excessSegments*segmentSize, when)

	var small int64
	for _, f := range x.segments() {
		if f.Size <= smallLogSegment/8 {
			small++
		}
	}
	if x.compression { // these are small files too, but their values fill half a segment
		small -= live / (smallLogSegment / 2)
	}
	require.LessOrEqual(t, small, int64(maxSmallFiles), when)
}

// Whatever short runs write, and however they end, files and garbage stay bounded.
func TestShortRunsStayBounded(t *testing.T) {
	testsize.SkipIfQuick(t)
	for seed := range testsize.Pick[uint64](1, 100) {
		synctest.Test(t, func(t *testing.T) { testHistoryOfRuns(t, seed) })
	}
}

// testHistoryOfRuns repeats one job, or a few in a fixed or a random order.
func testHistoryOfRuns(t *testing.T, seed uint64) {
	const runs = 260
	rng := rand.New(rand.NewPCG(seed, 4))
	jobs := make([]job, max(1, rng.IntN(4)))
	for i := range jobs {
		jobs[i] = randomJob(rng)
	}
	excess := int64(excessOfMixedJobs)
	if len(jobs) == 1 {
		excess = excessOfOneJob
	}
	inOrder := rng.IntN(2) == 0
	valueSize := []int{10, 300, 3000}[rng.IntN(3)]
	x := newTool(t, valueSize, kv.SyncNever())
	x.compression = rng.IntN(2) == 0
	sizes := map[string]int{}
	for key := range x.kept {
		sizes[key] = valueSize
	}
	for run := range runs {
		j := jobs[run%len(jobs)]
		if !inOrder {
			j = jobs[rng.IntN(len(jobs))]
		}
		keys := make([]string, j.Writes)
		for i := range keys {
			keys[i] = j.key(rng, run, i)
			sizes[keys[i]] = j.ValueSize
		}
		x.runJob(t, j, keys)
		x.requireBounds(t, sizes, excess, fmt.Sprintf("seed %d, run %d of %+v, compression %t", seed, run, jobs, x.compression))
	}
	x.requireStored(t, "seed %d", seed)
}

// The files of these runs are compressed, and their indexes are large enough for a key table.
func TestCompressedRunsAreMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := job{Writes: 20, ValueSize: 64, Ending: closes}
		x := newTool(t, 10, kv.SyncNever())
		x.compression = true
		for run := range 100 {
			x.runJob(t, j, slices.Repeat([]string{fmt.Sprintf("jobs.%055d", run)}, j.Writes))
			require.Less(t, len(x.segments()), 25, "run %d", run)
		}
		x.requireStored(t)
	})
}
