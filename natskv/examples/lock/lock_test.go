package lock

import (
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/explore"
)

// A file accepts lines from the holder of the lock.
type file struct {
	mu     sync.Mutex
	fence  uint64 // the highest so far
	fenced bool
	writer string
}

func (f *file) write(t *explore.T, client string, fence uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fenced && fence < f.fence {
		t.Logf("the file rejects %s", client)
		return
	}
	t.Logf("%s writes to the file", client)
	if fence < f.fence {
		t.Errorf("%s writes after %s, who has the lock", client, f.writer)
	}
	f.fence, f.writer = max(fence, f.fence), client
}

// testFile has two clients that take the lock, note that in the bucket, and write to the file.
func testFile(fenced bool) func(t *explore.T) {
	return func(t *explore.T) {
		f := file{fenced: fenced}
		var clients sync.WaitGroup
		for _, name := range []string{"ann", "bob"} {
			clients.Go(func() {
				b := t.Client(name)
				fence, err := Lock(t.Context(), b, name)
				if err != nil {
					t.GiveUp(err)
				}
				_, _ = b.PutString(t.Context(), "last", name)
				f.write(t, name, fence)
				_ = Unlock(t.Context(), b, fence)
			})
		}
		clients.Wait()
	}
}

var options = explore.Options{Bucket: jetstream.KeyValueConfig{TTL: 10 * time.Second}, Limit: time.Hour}

func TestLock(t *testing.T) {
	explore.Explore(t, options, testFile(true))
}

// Without the fence, a client that was paused writes to the file of another one.
func TestMistake(t *testing.T) {
	require.Contains(t, explore.Story(t, options, testFile(false)), `
   0.001s  ann creates lock=ann: revision 1, TTL 10s
   0.002s  bob creates lock=bob: rejected, the key exists
   0.003s  ann is paused until another client writes last
  10.001s  lock=ann expires: it was revision 1
  10.012s  bob creates lock=bob: revision 2, TTL 10s
  10.013s  bob puts last=bob: revision 3, TTL 10s
  10.013s  bob writes to the file
  10.013s  ann puts last=ann: revision 4, TTL 10s
  10.013s  ann writes to the file
FAILED: ann writes after bob, who has the lock`)
}
