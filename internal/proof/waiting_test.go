package proof

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// Writes that wait for the disk are accepted or rejected in order, as if those before them were
// visible. Readers do not wait, and see none of them. Revisions expire meanwhile.
func TestWaitingWrites(t *testing.T) {
	for i := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			disk := crashfs.New()
			db, err := kv.Open("db", kv.FileSystem(disk)) // with large segments, so that compaction does not wait too
			require.NoError(t, err)
			place := kvtest.NewEngine(db)
			g := Generator{Model: NewModel(time.Now()), Choose: Random(*seed + i)}
			for range 30 {
				create := g.generate("create-or-update-bucket")
				create.Bucket = ""
				require.Equal(t, g.Do(create), place.Do(create))
				before, last := g.Clone(), g.last("")
				gate := make(chan bool)
				disk.Before(func(call crashfs.Call) {
					if call.Kind == crashfs.Sync {
						<-gate
					}
				})
				want, got := make([]string, 5), make([]string, 5)
				for i := range want {
					if i == 1 && create.MarkerTTL == 0 { // limit markers would wait too
						pause := g.generate("sleep")
						g.Do(pause)
						before.Do(pause)
						time.Sleep(pause.For)
					}
					op := g.generate(pick(&g, append(writes, "apply")...))
					if revertsAfter(op, last) { // which needs a visible revision
						op = g.generate("put")
					}
					want[i] = kvtest.Step{Op: op, Answer: g.Do(op)}.String()
					go func() { got[i] = kvtest.Step{Op: op, Answer: place.Do(op)}.String() }()
					synctest.Wait()
				}
				require.Equal(t, visible(before), visible(place))
				close(gate)
				synctest.Wait()
				require.Equal(t, want, got)
				require.Equal(t, Contents(g), Contents(place))
			}
			require.NoError(t, db.Close())
		})
	}
}

// revertsAfter reports whether an operation reverts a key to a revision after another one.
func revertsAfter(op kvtest.Op, revision uint64) bool {
	return op.Do == "revert" && op.Revision > revision ||
		slices.ContainsFunc(op.Batch, func(op kvtest.Op) bool { return revertsAfter(op, revision) })
}

// A read returns the state before or after a write that happens while a value is read from the disk.
func TestWriteDuringRead(t *testing.T) {
	for i := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			disk := crashfs.New()
			place := onDisk(t, disk)
			g := Generator{Model: NewModel(time.Now()), Choose: Random(*seed + i)}
			create := kvtest.Op{Do: "create-bucket", History: 3}
			require.Equal(t, g.Do(create), place.Do(create))
			interrupted := 0
			for range 200 {
				read, write := g.generate(pick(&g, "get", "get-revision", "history", "entries")), g.generate(pick(&g, writes...))
				before := g.Do(read)
				var began atomic.Bool
				written := make(chan string, 1)
				disk.Before(func(call crashfs.Call) {
					if call.Kind == crashfs.ReadAt && began.CompareAndSwap(false, true) {
						written <- place.Do(write)
					}
				})
				answer := place.Do(read)
				disk.Before(nil)
				if began.CompareAndSwap(false, true) {
					written <- place.Do(write)
				} else {
					interrupted++
				}
				got := <-written
				synctest.Wait() // for compaction
				require.Equal(t, g.Do(write), got)
				if answer != before {
					require.Equal(t, g.Do(read), answer, "%v during %v: neither this nor %s", write, read, before)
				}
			}
			require.Positive(t, interrupted)
		})
	}
}
