package loopback

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// parentArgument makes the test binary start a server in a directory, print its address, and wait.
const parentArgument = "start-a-server"

func TestMain(m *testing.M) {
	Main()
	if len(os.Args) == 3 && os.Args[1] == parentArgument {
		c, err := Start(context.Background(), 1, os.Args[2], "")
		if err != nil {
			panic(err)
		}
		fmt.Println(c.Nodes[0].listening().clients)
		time.Sleep(time.Hour)
	}
	os.Exit(m.Run())
}

func TestServersExitWhenTheirParentIsKilled(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	dir := t.TempDir()
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	output, out := io.Pipe()
	go func() { out.CloseWithError(Run(ctx, out, self, parentArgument, dir)) }()
	address, err := bufio.NewReader(output).ReadString('\n')
	require.NoError(t, err)
	conn, err := net.Dial("tcp", strings.TrimSpace(address))
	require.NoError(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "CONNECT {}\r\n") // the server now waits minutes before it disconnects
	require.NoError(t, err)

	kill()
	_, err = io.ReadAll(output)
	require.Error(t, err, "the parent is killed")
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.ReadAll(conn)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the server is still running")
}
