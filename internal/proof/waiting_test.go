package proof

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// Writes that wait for the disk are accepted or rejected in order, as if the earlier ones were
// visible. Readers do not wait, and see none of them. Revisions can expire during the wait.
func TestWaitingWrites(t *testing.T) {
	for i := range testsize.Scale[uint64](5, 20, 20) {
		synctest.Test(t, func(t *testing.T) {
			disk := crashfs.New()
			// The default segments are large, so no compaction waits for the disk too.
			place := openEngine(t, func() (*kv.DB, error) { return kv.Open("db", withKey(kv.FileSystem(disk))...) })
			g := &Generator{Model: NewModel(time.Now()), Choose: Random(*seed + i)}
			g.Evict = evictsAt(*seed + i)
			for range 30 {
				queueWrites(t, g, place, disk)
			}
		})
	}
}

// queueWrites changes the configuration, blocks syncs, starts several writes, and unblocks them.
func queueWrites(t *testing.T, g *Generator, place kvtest.Place, disk *crashfs.FS) {
	configure := g.generate("create-or-update-bucket")
	configure.Bucket = ""
	require.Equal(t, g.Do(configure), place.Do(configure))
	before := g.Clone()
	lastVisible := g.last("")
	gate := make(chan struct{})
	disk.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.Sync {
			<-gate
		}
	})

	const queued = 5
	want := make([]string, queued)
	got := make([]string, queued)
	for i := range queued {
		if i == 1 && configure.MarkerTTL == 0 { // limit markers would wait too
			sleep := g.generate("sleep")
			g.Do(sleep)
			before.Do(sleep)
			time.Sleep(sleep.For)
		}
		op := g.generate(pick(g, append(writes, "apply")...))
		if revertsTo(op) > lastVisible { // a revert needs a visible revision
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

// If a write happens while a value is read from the disk, the read returns the state before or
// after that write.
func TestWriteDuringRead(t *testing.T) {
	for i := range testsize.Pick[uint64](5, 20) {
		synctest.Test(t, func(t *testing.T) {
			disk := crashfs.New()
			place := onDisk(t, disk)
			g := Generator{Model: NewModel(time.Now()), Choose: Random(*seed + i)}
			create := kvtest.Op{Do: "create-bucket", History: 3}
			require.Equal(t, g.Do(create), place.Do(create))
			interrupted := 0
			for range 200 {
				read := g.generate(pick(&g, "get", "get-revision", "history", "entries"))
				write := g.generate(pick(&g, writes...))
				before := g.Do(read)
				var began atomic.Bool
				written := make(chan string, 1)
				disk.Before(func(call crashfs.Call) {
					if call.Kind == crashfs.ReadAt && !began.Swap(true) {
						written <- place.Do(write)
					}
				})
				answer := place.Do(read)
				disk.Before(nil)
				if began.Swap(true) {
					interrupted++
				} else { // the read did not use the disk
					written <- place.Do(write)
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
