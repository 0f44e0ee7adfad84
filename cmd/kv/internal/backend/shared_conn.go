package backend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/share"
)

const (
	// holderTimeout limits the handshake, and the wait for the response to a cancelled call. Other
	// calls take as long as they would in this process.
	holderTimeout = 10 * time.Second
	// maxPiece is the size of the messages of a call, which is below the limit of every holder.
	maxPiece = 256 << 10
)

// ErrHolderLost means that the holder of a shared directory has received a whole call, and has not
// responded. It matches kv.ErrOutcomeUnknown.
var ErrHolderLost = fmt.Errorf("%w: the program that shares the directory has stopped or does not respond, "+
	"so the last change may or may not have been made", kv.ErrOutcomeUnknown)

// A holderConn is a connection to the holder of a shared directory. It never reconnects, so no call
// reaches another process or is carried out twice.
type holderConn struct {
	socket net.Conn
	nats   *nats.Conn
	closed chan struct{}
}

func dialHolder(ctx context.Context, dir string) (*holderConn, error) {
	socket, err := share.Dial(ctx, dir)
	if err != nil {
		return nil, err
	}
	c := &holderConn{socket: socket, closed: make(chan struct{})}
	c.nats, err = nats.Connect("",
		nats.InProcessServer(c), // the client dials no address
		nats.NoReconnect(),
		nats.Timeout(holderTimeout),
		nats.FlusherTimeout(0),
		nats.MaxPingsOutstanding(math.MaxInt32), // the holder reads no ping while a write blocks it
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}),
		nats.ClosedHandler(func(*nats.Conn) { close(c.closed) }),
	)
	if err != nil {
		_ = socket.Close() // no call was made
		return nil, err
	}
	return c, nil
}

// InProcessConn implements nats.InProcessConnProvider.
func (c *holderConn) InProcessConn() (net.Conn, error) { return c.socket, nil }

// Close closes the connection, even if a write to it is blocked.
func (c *holderConn) Close() {
	_ = c.socket.Close() // it may be closed already
	c.nats.Close()
}

// exchange implements share.Client.Exchange.
func (c *holderConn) exchange(ctx context.Context, send func(io.Writer) error) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	call := &holderCall{ctx: ctx, nats: c.nats, subject: share.CallSubject, reply: nats.NewInbox(), response: make(chan *nats.Msg, 1)}
	subscription, err := c.nats.ChanSubscribe(call.reply, call.response)
	if err != nil {
		return nil, share.ErrStopped
	}
	defer subscription.Unsubscribe()
	returned := make(chan struct{})
	defer close(returned)
	stop := context.AfterFunc(ctx, func() { c.closeUnless(returned) })
	defer stop()

	sendErr := send(call)
	if sendErr != nil { // the holder writes nothing without the end of the stream
		call.cancel()
		if len(call.response) > 0 {
			return (<-call.response).Data, nil
		}
		return nil, c.notSent(ctx, sendErr)
	}
	return c.await(call)
}

// closeUnless closes the connection unless a cancelled call returns in time.
func (c *holderConn) closeUnless(returned <-chan struct{}) {
	select {
	case <-returned:
	case <-time.After(holderTimeout):
		c.Close()
	}
}

// notSent returns the error of a call that was sent only in part.
func (c *holderConn) notSent(ctx context.Context, cause error) error {
	_, isNetwork := errors.AsType[*net.OpError](cause)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case isNetwork, c.nats.IsClosed():
		return share.ErrStopped
	}
	return cause
}

// await waits for the response to a call that was sent completely. After a cancellation it continues
// to wait, because only the holder knows whether that came in time.
func (c *holderConn) await(call *holderCall) ([]byte, error) {
	cancelled := call.ctx.Done()
	for {
		select {
		case m := <-call.response:
			return m.Data, nil
		case <-cancelled:
			cancelled = nil
			call.cancel()
		case <-c.closed:
			if len(call.response) == 0 {
				return nil, ErrHolderLost
			}
			return (<-call.response).Data, nil
		}
	}
}

// A holderCall is a call in progress, and the writer of its stream.
type holderCall struct {
	ctx      context.Context
	nats     *nats.Conn
	subject  string // of the next message
	reply    string
	response chan *nats.Msg
}

// Write fails if the holder has responded early, or if it cannot receive all of p.
func (c *holderCall) Write(p []byte) (n int, err error) {
	for piece := range slices.Chunk(p, maxPiece) {
		if err := c.ctx.Err(); err != nil {
			return n, err
		}
		if len(c.response) > 0 {
			return n, io.ErrClosedPipe
		}
		if err := c.nats.PublishRequest(c.subject, c.reply, piece); err != nil {
			return n, err
		}
		c.subject = share.DataSubject
		n += len(piece)
	}
	return n, nil
}

func (c *holderCall) cancel() {
	_ = c.nats.PublishRequest(share.CancelSubject, c.reply, nil) // a lost connection cancels the call too
}
