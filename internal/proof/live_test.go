package proof

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A live reader answers every operation like the process that writes, from the moment on when a write returns. That
// includes its watchers. It begins at a random time.
func TestLive(t *testing.T) {
	for name, open := range map[string]func(t testing.TB) (vfs.FS, string){
		"simulated": func(testing.TB) (vfs.FS, string) { return crashfs.New(), "db" },
		"system":    func(t testing.TB) (vfs.FS, string) { return struct{ vfs.OS }{}, t.TempDir() }, // a bubble waits for no notifier
	} {
		t.Run(name, func(t *testing.T) {
			for i := range *runs/75 + 1 { // a reader looks for changes during each sleep
				seed := *seed + uint64(i)
				ops := random(seed, 200, Profile{Values: 12 + int(seed%3)*200})
				synctest.Test(t, func(t *testing.T) {
					fsys, dir := open(t)
					if t.Failed() || !live(t, fsys, dir, seed, ops) {
						t.Errorf("seed %d", seed)
					}
				})
				if t.Failed() {
					return
				}
			}
		})
	}
}

func live(t *testing.T, fsys vfs.FS, dir string, seed uint64, ops []kvtest.Op) (ok bool) {
	rng := rand.New(rand.NewPCG(seed, 1))
	policy := []kv.OpenOption{kv.SyncAlways(), kv.SyncEvery(1e9), kv.SyncNever()}[rng.IntN(3)]
	writer, err := kvtest.OpenEngine(func() (*kv.DB, error) {
		return kv.Open(dir, kv.FileSystem(fsys), kv.SegmentSize(4096), kv.CompactAt(0.2), policy)
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, writer.DB().Close()) }()
	db, err := kv.OpenReadOnly(dir, kv.FileSystem(fsys), kv.Live())
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	reader := kvtest.NewEngine(db)
	reader.Start = writer.Start
	reads := []string{"get", "get-revision", "history", "keys", "entries", "dump", "watch", "read", "stop", "status", "buckets"}
	begin := rng.IntN(len(ops))
	var steps []kvtest.Step
	for i, op := range ops {
		got := writer.Do(op)
		steps = append(steps, kvtest.Step{Op: op, Answer: got})
		if i < begin || rng.IntN(8) == 0 && op.Do != "watch" && op.Do != "read" && op.Do != "stop" {
			continue
		}
		same := true
		if slices.Contains(reads, op.Do) {
			found := reader.Do(op)
			if same = found == got || slices.Contains([]string{"watch", "read", "stop"}, op.Do); !same {
				t.Logf("the reader answers:\n%s", found)
			}
		}
		if want, found := Contents(writer), Contents(reader); same && found != want {
			same = false
			t.Logf("the writer has\n%s\nthe reader has\n%s", want, found)
		}
		if !same {
			for _, s := range steps[max(0, len(steps)-12):] {
				t.Log(s)
			}
			return false
		}
	}
	return true
}

// A liveReader reads a directory while processes write to it.
type liveReader struct {
	*kvtest.Engine
	t      testing.TB
	shared *kv.Bucket
	checks int
}

func newLiveReader(t testing.TB, dir string) *liveReader {
	db, err := kv.OpenReadOnly(dir, kv.Live())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	r := &liveReader{Engine: kvtest.NewEngine(db), t: t}
	r.shared, err = db.Bucket(t.Context(), "shared")
	require.NoError(t, err)
	return r
}

// isSame checks that the reader has followed the bucket without beginning again.
func (r *liveReader) isSame() {
	r.t.Helper()
	b, err := r.DB().Bucket(r.t.Context(), "shared")
	require.NoError(r.t, err)
	require.Same(r.t, r.shared, b)
}

// follow checks that the reader always sees complete batches, and all that were acknowledged before it reads.
func (r *liveReader) follow(w *writers) (stop func()) {
	done := make(chan bool)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			least := w.newest()
			found := r.Do(kvtest.Op{Do: "dump", Bucket: "shared"})
			if _, err := w.copy().check(answer(found), least); err != nil {
				r.t.Errorf("a live reader: %v", err)
				return
			}
			r.checks++
			select {
			case <-done:
				return
			default:
			}
		}
	})
	return func() {
		close(done)
		running.Wait()
	}
}

// An answer is a place that answers everything with it.
type answer string

func (a answer) Do(kvtest.Op) string { return string(a) }
