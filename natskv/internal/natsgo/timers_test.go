package natsgo

import (
	"bufio"
	"net"
	"os"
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

// With any other client, each test of a user forces garbage collections.
func TestRequiredClientIsReviewed(t *testing.T) {
	module, err := os.ReadFile("../../go.mod")
	require.NoError(t, err)
	require.Contains(t, string(module), "github.com/nats-io/nats.go v"+reviewedClient)
}

func TestOtherClientsAreNotTrusted(t *testing.T) {
	const module = "github.com/nats-io/nats.go"
	assert.True(t, isReviewed(reviewedClient, "/go/pkg/mod/"+module+"@v"+reviewedClient))
	assert.True(t, isReviewed(reviewedClient, "/shop/vendor/"+module))
	assert.False(t, isReviewed("1.999.0", "/shop/vendor/"+module))
	assert.False(t, isReviewed(reviewedClient, module+"@v1.999.1-0.20270101000000-0123456789ab"))
	assert.False(t, isReviewed(reviewedClient, "/src/fork"))
}

func TestPoolMayHoldItemsUntilTheSecondCollection(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	require.True(t, showsItsUse())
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
	if nats.Version != reviewedClient {
		t.Log("this client always forces collections")
		return
	}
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
		require.Zero(t, collections())
		require.NoError(t, nc.FlushTimeout(time.Second))
		require.EqualValues(t, 2, collections())
		require.Zero(t, collections())
	})
}
