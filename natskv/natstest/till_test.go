package natstest

import (
	"bufio"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/natskv/examples/till"
)

// TestTill stops and starts the server while a till is in use, and starts the till while the server is away.
func TestTill(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	link := proxy.NewSwitch(t)
	port, stop := sites["server"](t, store, 0)
	link.Forward(localAddress(port))
	defer func() { stop() }()
	url := link.URL()
	nc, err := nats.Connect(url, nats.Timeout(time.Minute))
	require.NoError(t, err)
	defer nc.Close()
	prices, err := jetStream(t, nc).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "prices"})
	require.NoError(t, err)
	_, err = prices.PutString(t.Context(), "tea", "2.80")
	require.NoError(t, err)

	dir := t.TempDir()
	start := func() (ask func(line string) string, end func()) {
		in, lines := io.Pipe()
		answers, out := io.Pipe()
		ended := make(chan error, 1)
		go func() {
			err := till.Run(t.Context(), dir, url, in, out)
			out.CloseWithError(err)
			ended <- err
		}()
		read := bufio.NewScanner(answers)
		ask = func(line string) string {
			_, err := fmt.Fprintln(lines, line)
			require.NoError(t, err)
			require.True(t, read.Scan(), read.Err())
			return read.Text()
		}
		return ask, func() {
			require.NoError(t, lines.Close())
			require.NoError(t, <-ended)
		}
	}
	ask, end := start()
	eventually(t, "online", func() bool { return ask("?") == "online" })
	require.Equal(t, "2.80", ask("tea"))
	require.Equal(t, "changed", ask("tea=2.90"))
	link.Forward("")
	stop()
	eventually(t, "offline", func() bool { return ask("?") == "offline" })
	require.Equal(t, "2.90", ask("tea"))
	end()
	ask, end = start()
	require.Equal(t, "offline", ask("?"))
	require.Equal(t, "2.90", ask("tea"))
	port, stop = sites["server"](t, store, 0)
	link.Forward(localAddress(port))
	eventually(t, "online again", func() bool { return ask("?") == "online" })
	require.Equal(t, "changed", ask("tea=3.00"))
	require.Equal(t, "3.00", ask("tea"))
	end()
}
