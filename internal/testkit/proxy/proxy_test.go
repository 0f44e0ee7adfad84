package proxy

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func echo(conn net.Conn) {
	defer conn.Close()
	_, _ = io.Copy(conn, conn) // until the other side closes
}

func pipeToEcho(t *testing.T, r *Relay) net.Conn {
	far, server := net.Pipe()
	go echo(server)
	conn := r.Pipe(far)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// ping sends a byte, and waits for its echo.
func ping(conn net.Conn) error {
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return err
	}
	data := []byte{0}
	if _, err := conn.Write(data); err != nil {
		return err
	}
	_, err := conn.Read(data)
	return err
}

func TestFaultsTakeEffect(t *testing.T) {
	holdUntil := func(end func(*Relay)) func(*Relay) {
		return func(r *Relay) {
			r.Hold(Responses)
			time.AfterFunc(time.Second, func() { end(r) })
		}
	}
	for name, c := range map[string]struct {
		inject func(*Relay)
		took   time.Duration
		err    error
	}{
		"delay":   {func(r *Relay) { r.Delay(time.Second) }, 2 * time.Second, nil},
		"release": {holdUntil((*Relay).Release), time.Second, nil},
		"sever":   {holdUntil((*Relay).Sever), time.Second, io.EOF},
		"mute":    {(*Relay).Mute, time.Minute, os.ErrDeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := new(Relay)
			conn := pipeToEcho(t, r)
			c.inject(r)
			began := time.Now()
			assert.ErrorIs(t, ping(conn), c.err, name)
			assert.Equal(t, c.took, time.Since(began), name)
			assert.NoError(t, ping(pipeToEcho(t, r)), "a new connection after %s", name)
		})
	}
}
