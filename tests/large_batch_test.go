// The race detector changes what slices.Grow and sync.Pool allocate.

//go:build !race

package tests_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
)

const batchBytes = 10_000_000

// A largeBatch is a way to write many values at once.
type largeBatch struct {
	name      string
	size      int // of each value
	random    int // the bytes of each value that cannot be compressed
	transact  bool
	overwrite bool
	compress  bool
	limit     float64 // of the allocated bytes per byte of values
}

// A key costs about 800 bytes in Apply. A transaction needs 700 more, and copies the value.
var largeBatches = []largeBatch{
	{name: "Apply", size: 1000, limit: 2},
	{name: "Apply overwrites", size: 1000, overwrite: true, limit: 2},
	{name: "Apply compresses well", size: 1000, compress: true, limit: 1.5},
	{name: "Apply compresses by half", size: 10_000, random: 5000, compress: true, limit: 2},
	{name: "Apply cannot compress", size: 10_000, random: 10_000, compress: true, limit: 2},
	{name: "Transact", size: 10_000, transact: true, limit: 2.5},
	{name: "Transact overwrites", size: 10_000, transact: true, overwrite: true, limit: 2.5},
	{name: "Transact compresses well", size: 10_000, transact: true, compress: true, limit: 2},
	{name: "Transact of short values", size: 1000, transact: true, limit: 4},
}

// allocation writes the batch to a new directory, and returns the allocated bytes per byte of values.
func (c largeBatch) allocation(t testing.TB) float64 {
	ctx := t.Context()
	db, err := kv.Open(t.TempDir(), kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b", Compression: c.compress})
	require.NoError(t, err)
	random := rand.NewChaCha8([32]byte{})
	ops := make([]kv.Op, batchBytes/c.size)
	for i := range ops {
		value := make([]byte, c.size)
		_, _ = random.Read(value[:c.random]) // never fails
		ops[i] = kv.PutOp(fmt.Sprint("price.", i), value)
	}
	if c.overwrite {
		_, err = b.Apply(ctx, ops...)
		require.NoError(t, err)
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if c.transact {
		_, err = b.Transact(ctx, func(tx *kv.Tx) error {
			for _, op := range ops {
				if err := tx.Write(op); err != nil {
					return err
				}
			}
			return nil
		})
	} else {
		_, err = b.Apply(ctx, ops...)
	}
	runtime.ReadMemStats(&after)
	require.NoError(t, err)
	return float64(after.TotalAlloc-before.TotalAlloc) / batchBytes
}

func TestLargeBatchAllocatesItsFrameOnce(t *testing.T) {
	testsize.SkipIfQuick(t)
	for _, c := range largeBatches {
		t.Run(c.name, func(t *testing.T) { require.LessOrEqual(t, c.allocation(t), c.limit) })
	}
}

// BenchmarkLargeBatch reports the allocated bytes per byte of values.
func BenchmarkLargeBatch(b *testing.B) {
	for _, c := range largeBatches {
		b.Run(c.name, func(b *testing.B) {
			var factor float64
			for b.Loop() {
				factor = c.allocation(b)
			}
			b.ReportMetric(factor, "B/B")
			b.ReportMetric(0, "ns/op") // mostly the setup
		})
	}
}
