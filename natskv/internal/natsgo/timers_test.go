package natsgo

import (
	"bufio"
	"net"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A later client may keep its timers elsewhere, and the linked variable is then something else.
func TestProbeTrustsOnlyThePoolOfTheClient(t *testing.T) {
	var unused sync.Pool
	assert.False(t, showsUse(unsafe.Pointer(&unused)))
	other := [8]uintptr{1, 1, 1, 1, 1, 1, 1, 1}
	assert.False(t, showsUse(unsafe.Pointer(&other)))
	assert.False(t, showsUse(unsafe.Add(unsafe.Pointer(new([8]uintptr)), 1)))
	assert.True(t, showsUse(unsafe.Pointer(&timerPool)), "with this client, each test of a user forces collections")
}

func TestPoolMayHoldItemsUntilTheSecondCollection(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var pool sync.Pool
	pool.Get()
	runtime.GC()
	require.True(t, mayHoldItems(unsafe.Pointer(&pool)))
	runtime.GC()
	require.False(t, mayHoldItems(unsafe.Pointer(&pool)))
}

// A greeter is a server that completes the handshake, and then ignores its client.
type greeter struct{}

func (greeter) InProcessConn() (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		_, _ = server.Write([]byte("INFO {}\r\n"))
		for lines := bufio.NewScanner(server); lines.Scan(); {
			if lines.Text() == "PING" {
				_, _ = server.Write([]byte("PONG\r\n"))
			}
		}
	}()
	return client, nil
}

func TestOnlyAUsedPoolForcesCollections(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	collections := func() uint32 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		EmptyTimerPool()
		runtime.ReadMemStats(&after)
		return after.NumForcedGC - before.NumForcedGC
	}
	synctest.Test(t, func(t *testing.T) {
		nc, err := nats.Connect("nats://127.0.0.1:0", nats.InProcessServer(greeter{}))
		require.NoError(t, err)
		defer nc.Close()
		EmptyTimerPool() // the first call in a process runs the probe
		require.Zero(t, collections())
		require.NoError(t, nc.FlushTimeout(time.Second))
		require.EqualValues(t, 2, collections())
		require.Zero(t, collections())
	})
}
