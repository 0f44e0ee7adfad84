package broker

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// dialProtected returns a client that has only read INFO from a broker that requires a token, and
// the lines that the broker reports to OnCut.
func dialProtected(t *testing.T) (*client, <-chan string) {
	b := newBroker()
	t.Cleanup(b.Close)
	reports := make(chan string, 10)
	b.OnCut = func(client string, reason error) { reports <- client + ": " + reason.Error() }
	b.RequireAuth(Credentials{Token: "s3cret"})
	conn, err := b.Pipe(false, func() {})
	require.NoError(t, err)
	c := &client{t, conn, bufio.NewReader(conn)}
	require.Contains(t, c.line(), `"auth_required":true`)
	return c, reports
}

func TestRejectedClients(t *testing.T) {
	for commands, want := range map[string]protocolError{
		"PING\n":                                errAuthViolation,
		"\n":                                    errAuthViolation,
		"SUB > 1\n":                             errAuthViolation,
		"PUB greet to 0\n\n":                    errAuthViolation,
		"CONNECT {}\n":                          errAuthViolation,
		`INFO {"auth_token":"s3cret"}` + "\n":   errAuthViolation,
		`CONNECT {"auth_token":"s3cret"` + "\n": errAuthViolation,
		`CONNECT {"auth_token":"wrong","name":"s3cret"}` + "\n" + `CONNECT {"auth_token":"s3cret"}` + "\n": errAuthViolation,
		strings.Repeat("x", maxConnectLine): errLineTooLong,
	} {
		synctest.Test(t, func(t *testing.T) {
			c, reports := dialProtected(t)
			c.write("%s", commands)
			require.Equal(t, "-ERR '"+string(want)+"'", c.line(), commands)
			require.Equal(t, "EOF", c.line())
			require.Equal(t, "this process: "+string(want), <-reports)
		})
	}
}

// A client that is rejected between two writes still learns the reason.
func TestWriteAfterRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := dialProtected(t)
		c.write("CONNECT {}\n")
		synctest.Wait()
		c.write("PING\n")
		require.Equal(t, "-ERR 'Authorization Violation'", c.line())
		_, err := c.Write([]byte("PING\r\n"))
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}

// Sending bytes does not extend the time for authentication.
func TestAuthTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reports := dialProtected(t)
		start := time.Now()
		time.Sleep(authTimeout - time.Second)
		c.write("CONN")
		require.Equal(t, "-ERR 'Authentication Timeout'", c.line())
		require.Equal(t, "EOF", c.line())
		require.Equal(t, authTimeout, time.Since(start))
		synctest.Wait()
		require.Len(t, reports, 1)
	})
}

func TestAuthTimeoutOnNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker()
		b.RequireAuth(Credentials{User: "app", Password: "s3cret"})
		near, far := net.Pipe()
		require.NoError(t, b.Accept(far, nil))
		c := &client{t, near, bufio.NewReader(near)}
		require.Contains(t, c.line(), "INFO")
		require.Equal(t, "-ERR 'Authentication Timeout'", c.line())
		require.Equal(t, "EOF", c.line())
	})
}

// The limits apply only until the client has authenticated, and pipelined commands are not lost.
func TestAuthenticatedClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reports := dialProtected(t)
		long := strings.Repeat("x", 2*maxConnectLine)
		got := c.talk(`CONNECT {"auth_token":"s3cret","verbose":false}`+"\nSUB %[1]s 1\nPUB %[1]s 2\nhi\n", long)
		require.Equal(t, "MSG "+long+" 1 2|hi", got)
		time.Sleep(2 * authTimeout)
		require.Empty(t, c.talk(""))
		require.Empty(t, reports)
	})
}
