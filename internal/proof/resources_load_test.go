package proof

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// This file contains the load of TestResources.

var burstKeys = flag.Int("burst", testsize.Pick(2000, 10_000), "how many keys each burst of TestResources writes")

const (
	loadTick         = 10 * time.Millisecond // between the writes of a writer
	steadyTicks      = 100                   // between bursts; all keys are overwritten several times
	maxReaderTicks   = 5                     // that a reader stays open
	steadyKeys       = 64
	steadyValueSize  = 1 << 10
	maxSteadyHistory = 2
	evictingMaxBytes = 32 << 10 // a fraction of a burst, and of the steady keys

	// The number of writes in one Apply of a burst.
	smallBatch = 100
	largeBatch = 10_000
)

// burstPrefix is long, so that keys which stay reachable show in the heap.
var burstPrefix = "burst." + strings.Repeat("x", 100)

func burstKey(i int) string { return fmt.Sprint(burstPrefix, ".", i) }

// A removal is a way to remove a burst, whose last revision is given.
type removal struct {
	name   string
	ttl    time.Duration // of the keys
	remove func(ctx context.Context, b *kv.Bucket, last uint64) error
}

var removals = []removal{
	{name: "Erase", remove: eraseBurst},
	{name: "PurgeDeletes", remove: deleteBurst},
	{name: "expiry", ttl: time.Second, remove: func(context.Context, *kv.Bucket, uint64) error { return nil }},
}

func eraseBurst(ctx context.Context, b *kv.Bucket, last uint64) error {
	_, err := b.Erase(ctx, "burst.>", last)
	return err
}

func deleteBurst(ctx context.Context, b *kv.Bucket, _ uint64) error {
	_, err := applyToBurst(ctx, b, smallBatch, func(key string) kv.Op { return kv.DeleteOp(key) })
	if err != nil {
		return err
	}
	return b.PurgeDeletes(ctx, 0)
}

// writeBurst writes the keys of a burst, and returns the last revision. A ttl of 0 means none.
func (r *resourceRun) writeBurst(b *kv.Bucket, batch int, ttl time.Duration) uint64 {
	var opts []kv.PutOption
	if ttl > 0 {
		opts = append(opts, kv.KeyTTL(ttl))
	}
	last, err := applyToBurst(r.t.Context(), b, batch, func(key string) kv.Op { return kv.PutOp(key, nil, opts...) })
	require.NoError(r.t, err)
	return last
}

// applyToBurst applies an operation to each key of a burst, and returns the last revision.
func applyToBurst(ctx context.Context, b *kv.Bucket, batch int, op func(key string) kv.Op) (last uint64, err error) {
	for start := 0; start < *burstKeys; start += batch {
		var ops []kv.Op
		for i := start; i < min(start+batch, *burstKeys); i++ {
			ops = append(ops, op(burstKey(i)))
		}
		revisions, err := b.Apply(ctx, ops...)
		if err != nil {
			return 0, err
		}
		last = revisions[len(revisions)-1]
	}
	return last, nil
}

// A steadyLoad is goroutines that use a bucket of constant size.
type steadyLoad struct {
	goroutines int
	cancel     context.CancelFunc
	running    sync.WaitGroup
}

// A loadStep is what one goroutine of a steady load repeats.
type loadStep func(ctx context.Context, b *kv.Bucket, rng *rand.Rand) error

// loadSteps are the goroutines of a steady load. Each reader opens its next snapshot as soon as it
// has closed one, so that they overlap.
var loadSteps = []loadStep{
	putSteady, applySteady, submitSteady, transactSteady,
	listSlowly, listSlowly, transactSlowly, watchBriefly,
	watchAll(), watchAll(kv.UpdatesOnly()), watchAll(kv.EveryRevision(1e7)),
}

func (r *resourceRun) startLoad(rng *rand.Rand) *steadyLoad {
	ctx, cancel := context.WithCancel(r.t.Context())
	load := &steadyLoad{goroutines: len(loadSteps), cancel: cancel}
	for _, step := range loadSteps {
		own := rand.New(rand.NewPCG(r.seed, rng.Uint64()))
		load.running.Go(func() {
			var err error
			for err == nil {
				err = step(ctx, r.b, own)
			}
			if ctx.Err() == nil {
				r.found.add("the load fails", r.seed, "%v", err)
			}
		})
	}
	return load
}

func (load *steadyLoad) stop() {
	load.cancel()
	load.running.Wait()
}

func steadyKey(i int) string { return fmt.Sprint("steady.", i%steadyKeys) }

func steadyPut(i int) kv.Op { return kv.PutOp(steadyKey(i), make([]byte, steadyValueSize)) }

func putSteady(ctx context.Context, b *kv.Bucket, rng *rand.Rand) error {
	time.Sleep(loadTick)
	_, err := b.Write(ctx, steadyPut(rng.IntN(steadyKeys)))
	return err
}

func applySteady(ctx context.Context, b *kv.Bucket, rng *rand.Rand) error {
	time.Sleep(loadTick)
	i := rng.IntN(steadyKeys)
	_, err := b.Apply(ctx, steadyPut(i), steadyPut(i+1), steadyPut(i+2))
	return err
}

func submitSteady(ctx context.Context, b *kv.Bucket, rng *rand.Rand) error {
	time.Sleep(loadTick)
	result := make(chan error, 1)
	b.Submit(ctx, steadyPut(rng.IntN(steadyKeys)), func(_ uint64, err error) { result <- err })
	return <-result
}

func transactSteady(ctx context.Context, b *kv.Bucket, rng *rand.Rand) error {
	time.Sleep(loadTick)
	key := steadyKey(rng.IntN(steadyKeys))
	_, err := b.Transact(ctx, func(tx *kv.Tx) error {
		return tx.Edit(key, func(old kv.Entry) ([]byte, error) { return old.Value, nil })
	})
	return err
}

// holdSnapshot is the time for which a reader stays open.
func holdSnapshot(rng *rand.Rand) { time.Sleep(time.Duration(1+rng.IntN(maxReaderTicks)) * loadTick) }

func listSlowly(ctx context.Context, b *kv.Bucket, rng *rand.Rand) error {
	for _, err := range b.Entries(ctx, "steady.*") {
		holdSnapshot(rng)
		return err
	}
	time.Sleep(loadTick) // no key has been written yet
	return nil
}

func transactSlowly(ctx context.Context, b *kv.Bucket, rng *rand.Rand) error {
	_, err := b.Transact(ctx, func(*kv.Tx) error {
		holdSnapshot(rng)
		return nil
	})
	return err
}

// watchBriefly stops a watcher that has not read its initial state.
func watchBriefly(ctx context.Context, b *kv.Bucket, rng *rand.Rand) error {
	w, err := b.Watch(ctx, "steady.*")
	if err != nil {
		return err
	}
	defer w.Stop()
	holdSnapshot(rng)
	return nil
}

// watchAll returns a step that reads the events of all keys until the load stops.
func watchAll(opts ...kv.WatchOption) loadStep {
	return func(ctx context.Context, b *kv.Bucket, _ *rand.Rand) error {
		w, err := b.Watch(ctx, ">", opts...)
		if err != nil {
			return err
		}
		defer w.Stop()
		for {
			if _, err := w.Next(ctx); err != nil {
				return err
			}
		}
	}
}
