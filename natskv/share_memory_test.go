// The race detector changes what slices.Grow allocates.

//go:build !race

package natskv_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/share"
	"github.com/revkv/kv/natskv"
)

// A dialed is an open connection for a client.
type dialed struct{ net.Conn }

func (d dialed) InProcessConn() (net.Conn, error) { return d.Conn, nil }

// sharedApplyAllocation sends a batch to a shared directory, as a rollback does. It returns the bytes
// that the holder allocates per byte of values.
func sharedApplyAllocation(t testing.TB) float64 {
	const keys, size, piece = 20_000, 1000, 64 << 10
	ctx, dir := t.Context(), t.TempDir()
	db, err := kv.Open(dir, kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
	require.NoError(t, err)
	_, err = natskv.Share(db)
	require.NoError(t, err)
	socket, err := share.Dial(ctx, dir)
	require.NoError(t, err)
	conn, err := nats.Connect("", nats.InProcessServer(dialed{socket}), nats.NoReconnect())
	require.NoError(t, err)
	defer conn.Close()
	responses, err := conn.SubscribeSync("reply")
	require.NoError(t, err)
	require.NoError(t, conn.Flush())

	var before, after runtime.MemStats
	client := share.Client{Exchange: func(ctx context.Context, send func(io.Writer) error) ([]byte, error) {
		var stream bytes.Buffer
		require.NoError(t, send(&stream))
		runtime.ReadMemStats(&before)
		subject := share.CallSubject
		for body := range slices.Chunk(stream.Bytes(), piece) {
			require.NoError(t, conn.PublishRequest(subject, "reply", body))
			subject = share.DataSubject
		}
		response, err := responses.NextMsgWithContext(ctx)
		require.NoError(t, err)
		runtime.ReadMemStats(&after)
		return response.Data, nil
	}}
	valueOf := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, size) }
	ops := make([]kv.Op, keys)
	for i := range ops {
		ops[i] = kv.PutOp(fmt.Sprint("price.", i), valueOf(i))
	}
	_, err = client.Apply(ctx, share.Identify(b), ops...)
	require.NoError(t, err)
	for i := range ops {
		e, err := b.Get(ctx, fmt.Sprint("price.", i))
		require.NoError(t, err)
		require.Equal(t, valueOf(i), e.Value)
	}
	return float64(after.TotalAlloc-before.TotalAlloc) / (keys * size)
}

// The server allocates each value once, package gob twice, and Apply once more. The rest is the cost
// of the keys.
func TestSharedApplyAllocatesLittle(t *testing.T) {
	require.Less(t, sharedApplyAllocation(t), 6.0)
}

// BenchmarkSharedApply reports the allocated bytes per byte of values.
func BenchmarkSharedApply(b *testing.B) {
	var factor float64
	for b.Loop() {
		factor = sharedApplyAllocation(b)
	}
	b.ReportMetric(factor, "B/B")
	b.ReportMetric(0, "ns/op") // mostly the setup
}
