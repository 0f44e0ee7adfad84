package deadlinetest

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/deadlines"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A link connects a client to the database of an Env, and can fail.
type link struct {
	server *natskv.Server
	silent atomic.Bool // requests are lost
	down   atomic.Bool // connections are refused

	replicaDisk *crashfs.FS // of the client's replica, if it has one
}

// links lets an obstacle find the link that the row has created.
var links sync.Map // *deadlines.Env to *link

func linkOf(env *deadlines.Env) *link {
	l, _ := links.Load(env)
	return l.(*link)
}

func (l *link) InProcessConn() (net.Conn, error) {
	if l.down.Load() {
		return nil, errors.New("connection refused")
	}
	conn, err := l.server.InProcessConn()
	return &lossyConn{conn, &l.silent}, err
}

type lossyConn struct {
	net.Conn
	silent *atomic.Bool
}

func (c *lossyConn) Write(p []byte) (int, error) {
	if c.silent.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// connect returns a client of the database of env.
func connect(t *testing.T, env *deadlines.Env) jetstream.JetStream {
	l := &link{server: natskv.NewServer(env.DB)}
	links.Store(env, l)
	nc, err := nats.Connect("", nats.InProcessServer(l), nats.Timeout(setupTimeout), nats.MaxReconnects(-1),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	require.NoError(t, err)
	t.Cleanup(func() {
		nc.Close()
		l.server.Close()
		links.Delete(env)
	})
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(setupTimeout))
	require.NoError(t, err)
	return js
}

// connectionObstacles affect the rows that call connect.
var connectionObstacles = []deadlines.Obstacle{
	{Name: "dead connection", FakeTime: true, InMemory: true, Begin: func(t *testing.T, env *deadlines.Env) func() {
		synctest.Wait()
		linkOf(env).silent.Store(true)
		return awaitTimeouts
	}},
	{Name: "reconnecting", FakeTime: true, InMemory: true, Begin: func(t *testing.T, env *deadlines.Env) func() {
		l := linkOf(env)
		l.down.Store(true)
		l.server.Disconnect()
		synctest.Wait()
		return awaitTimeouts
	}},
}

// awaitTimeouts lets abandoned requests time out. The link stays broken: a reconnect uses the timer
// pool of nats.go, which concurrent bubbles cannot share.
func awaitTimeouts() { time.Sleep(time.Minute) }

// stalledReplica blocks the disk of a replica while the replica applies a write.
var stalledReplica = deadlines.Obstacle{Name: "stalled disk of the replica", InMemory: true, Begin: func(t *testing.T, env *deadlines.Env) func() {
	stalled, released := make(chan struct{}), make(chan struct{})
	markStalled := sync.OnceFunc(func() { close(stalled) })
	linkOf(env).replicaDisk.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.Sync || call.Kind == crashfs.WriteAt {
			markStalled()
			<-released
		}
	})
	_, err := env.Bucket.Put(t.Context(), "obstacle", nil)
	require.NoError(t, err)
	<-stalled
	return func() { close(released) }
}}

// openReplica returns a replica of the bucket of env, in a directory of its own.
func openReplica(t *testing.T, env *deadlines.Env) *natskv.Replica {
	js := connect(t, env)
	disk := crashfs.New()
	linkOf(env).replicaDisk = disk
	db, err := kv.Open("replica", kv.FileSystem(disk))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	r, err := natskv.OpenReplica(t.Context(), db, js, env.Bucket.Name())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	require.NoError(t, r.Refresh(t.Context()))
	return r
}
