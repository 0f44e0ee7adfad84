package proof

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A restartRun writes to a bucket that is large enough to be packed, and to be loaded concurrently.
type restartRun struct {
	*testing.T
	rng   *rand.Rand
	model *Model
	disk  *crashfs.FS
	place *kvtest.Engine
}

// The loaded state equals the model after a close, a kill and power cuts. The last crash interrupts
// the trimming to a smaller depth, so the log has revisions that the load must drop.
func TestRestartOfALargeBucket(t *testing.T) {
	for i := range uint64(testsize.Scale(1, 2, 20)) {
		synctest.Test(t, func(t *testing.T) {
			t.Logf("seed %d", *seed+i)
			r := &restartRun{T: t, rng: rand.New(rand.NewPCG(*seed+i, 0)), model: NewModel(time.Now())}
			r.open(crashfs.New())
			r.do(kvtest.Op{Do: "create-bucket", History: []int{20, 3, 64, 10}[(*seed+i)%4]})
			r.write(testsize.Scale(40_000, 50_000, 50_000))

			require.NoError(t, r.place.DB().Close())
			r.open(r.disk)
			r.compare("after a close")
			for kind := range testsize.Scale(1, 3, 3) {
				r.write(2000)
				image := crashImages(r.disk, r.rng)[kind]
				r.replace(image.disk)
				r.do(kvtest.Op{Do: "sleep", For: time.Duration(r.rng.IntN(90)) * time.Second})
				r.compare(image.description)
			}

			r.replace(r.crashBeforeTrimming(kvtest.Op{Do: "update-bucket", History: 2}))
			r.compare("after an interrupted change of the depth")
			require.NoError(t, r.place.DB().Close())
		})
	}
}

func (r *restartRun) open(disk *crashfs.FS) {
	place, err := kvtest.OpenEngine(func() (*kv.DB, error) {
		return kv.Open("db", kv.FileSystem(disk), kv.SegmentSize(1<<20))
	})
	require.NoError(r, err)
	place.Start = r.model.start
	r.disk, r.place = disk, place
}

// replace continues with the disk of a crash.
func (r *restartRun) replace(disk *crashfs.FS) {
	require.NoError(r, r.place.DB().Close())
	r.open(disk)
}

func (r *restartRun) do(op kvtest.Op) { require.Equal(r, r.model.Do(op), r.place.Do(op), op.Do) }

// write makes n random writes. They bypass Model.Do, which copies the bucket for each.
func (r *restartRun) write(n int) {
	const batchLen = 500
	b := r.model.buckets[kvtest.DefaultBucket]
	for range n / batchLen {
		var batch []kvtest.Op
		for inBatch := map[string]bool{}; len(batch) < batchLen; {
			if op := r.randomWrite(); !inBatch[op.Key] {
				inBatch[op.Key] = true
				batch = append(batch, op)
				b.append(op.Key, b.revision(r.model.now, op))
			}
		}
		require.False(r, isError(r.place.Do(kvtest.Op{Do: "apply", Batch: batch})))
	}
}

// randomWrite writes a few keys very often. Some keys are too long to be part of a record.
func (r *restartRun) randomWrite() kvtest.Op {
	n := r.rng.IntN(60_000)
	if r.rng.IntN(10) == 0 {
		n %= 200
	}
	op := kvtest.Op{Do: "put", Key: fmt.Sprintf("tenant.%d.order.%d", n%7, n), Value: fmt.Sprint(r.rng.Uint32())}
	if n%50 == 0 {
		op.Key += strings.Repeat("x", 100+n%23)
	}
	switch chance := r.rng.IntN(1000); {
	case chance < 2:
		op.TTL = time.Minute
	case chance < 300:
		op.TTL = time.Duration(1+r.rng.IntN(100)) * time.Hour
	case chance < 350:
		op.Do, op.Value = "delete", ""
	case chance < 360:
		op.Do, op.Value = "purge", ""
	}
	return op
}

// crashBeforeTrimming runs an operation that lowers the depth. It returns the disk before the first
// write to a segment, which has the first tombstones.
func (r *restartRun) crashBeforeTrimming(op kvtest.Op) (image *crashfs.FS) {
	r.write(500) // so that there is an active segment
	synctest.Wait()
	var once sync.Once
	r.disk.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.WriteAt && strings.HasSuffix(call.Name, ".seg") {
			once.Do(func() { image = r.disk.Everything() })
		}
	})
	r.do(op)
	r.disk.Before(nil)
	require.NotNil(r, image)
	return image
}

// compare begins with short listings, which do not wait until all keys are sorted.
func (r *restartRun) compare(when string) {
	all := []string{">"}
	for _, op := range []kvtest.Op{
		{Do: "keys", Patterns: all, After: r.randomWrite().Key, Limit: 100, Reverse: r.rng.IntN(2) == 0},
		{Do: "entries", Patterns: []string{"tenant.3.>"}},
		{Do: "keys", Patterns: all},
		{Do: "status"},
		{Do: "dump", Details: true},
	} {
		if want, found := r.model.Do(op), r.place.Do(op); found != want {
			r.Fatalf("%s, %s: %.2000s", when, op.Do, difference(found, want))
		}
	}
}
