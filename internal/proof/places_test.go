package proof

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/store/storetest"
)

// This file contains the databases and the sets of operations that several tests use.

// minSegmentSize makes the file store rotate segments often.
const minSegmentSize = 4096

// openCompacting opens a database that rotates and compacts its segments often.
func openCompacting(fsys vfs.FS, dir string, opts ...kv.OpenOption) (*kv.DB, error) {
	common := []kv.OpenOption{kv.FileSystem(fsys), kv.SegmentSize(minSegmentSize), kv.CompactAt(0.2)}
	return kv.Open(dir, withOnDemand(append(common, opts...)...)...)
}

// openEngine is like kvtest.OpenEngine, and closes the database at the end of the test.
func openEngine(t testing.TB, open func() (*kv.DB, error)) *kvtest.Engine {
	p, err := kvtest.OpenEngine(open)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.DB().Close()) })
	return p
}

func inMemory(testing.TB) *kvtest.Engine { return kvtest.NewEngine(kv.New()) }

// onDisk returns a database on a simulated disk.
func onDisk(t testing.TB, disk *crashfs.FS) *kvtest.Engine { return onDiskThen(t, disk, func() {}) }

// onDiskThen is like onDisk, and calls afterOpen whenever the database was opened.
func onDiskThen(t testing.TB, disk *crashfs.FS, afterOpen func()) *kvtest.Engine {
	return openEngine(t, func() (*kv.DB, error) {
		defer afterOpen()
		return openCompacting(disk, "db")
	})
}

// onStore returns a database on a store without files.
func onStore(t testing.TB, disk *storetest.Disk) *kvtest.Engine {
	return openEngine(t, func() (*kv.DB, error) { return kv.OpenBackend(disk.MustOpen()) })
}

// disks are the two kinds of durable store: the engine holds the values, or the store does.
var disks = map[string]func() *storetest.Disk{
	"store":               storetest.NewDisk,
	"values in the store": storetest.NewValueDisk,
}

// busy are databases whose disk calls yield, so that other goroutines run during a call.
var busy = map[string]func(t testing.TB) *kvtest.Engine{
	"memory": inMemory,
	"store": func(t testing.TB) *kvtest.Engine {
		return onStore(t, yielding(storetest.NewDisk()))
	},
	"values in the store": func(t testing.TB) *kvtest.Engine {
		return onStore(t, yielding(storetest.NewValueDisk()))
	},
	"files": func(t testing.TB) *kvtest.Engine {
		disk := crashfs.New()
		disk.Before(func(crashfs.Call) { yield() })
		return onDisk(t, disk)
	},
}

var errDisk = fmt.Errorf("%w: the disk is broken", store.ErrFailed)

// onFailingStore returns a database whose store fails permanently after a few appends.
func onFailingStore(t testing.TB) *kvtest.Engine {
	disk := yielding(storetest.NewValueDisk())
	disk.Fail(storetest.Append, 1+rand.IntN(15), errDisk)
	return onStore(t, disk)
}

// yielding makes the appends and reads of a disk yield.
func yielding(disk *storetest.Disk) *storetest.Disk {
	for _, call := range []storetest.Call{storetest.Append, storetest.Value} {
		disk.Before(call, func() error {
			yield()
			return nil
		})
	}
	return disk
}

// yield lets other goroutines run, occasionally for a long time.
func yield() {
	n := rand.IntN(8)
	if rand.IntN(4) == 0 {
		n *= 50
	}
	for range n {
		runtime.Gosched()
	}
}

// Sets of operations, besides writes.
var (
	reads     = []string{"get", "get-revision", "history", "keys", "entries", "status"} // atomic ones
	watchOps  = []string{"watch", "read", "stop"}
	nonWrites = slices.Concat(reads, watchOps, []string{"dump", "buckets"})
)

// only returns the profile of a generator that generates only the given operations.
func only(sets ...[]string) (p Profile) {
	allowed := slices.Concat(sets...)
	for _, c := range choices {
		if !slices.Contains(allowed, c.do) {
			p.Skip = append(p.Skip, c.do)
		}
	}
	return p
}

// Answers of writes that the store has failed.
var (
	readOnly   = kvtest.ErrorAnswer(kv.ErrReadOnly)
	notWritten = kvtest.ErrorAnswer(kv.ErrNotWritten)
)

// play runs a script, given as lines of operations with their expected answers.
func play(t *testing.T, p kvtest.Place, lines ...string) {
	t.Helper()
	scripts, err := kvtest.ParseScripts("# test: a script\n" + strings.Join(lines, "\n"))
	require.NoError(t, err)
	require.NoError(t, scripts[0].Test(p))
}
