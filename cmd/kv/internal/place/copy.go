package place

import (
	"context"
	"errors"
	"os"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// maxInMemory is the size in bytes of the largest bucket that is copied to memory.
const maxInMemory = 256 << 20

// A Copy follows a bucket on a server, so that the engine can answer what a server cannot: keys in order, and earlier
// states. It has the same revisions, with their headers and deadlines.
type Copy struct {
	conn      *nats.Conn
	replica   *natskv.Replica
	starting  string // the reason that the replica gives before it has met a problem
	db        *kv.DB
	temporary string // the directory of db, or "" in memory
}

// Copy begins to copy a bucket: to memory, or a large one to a temporary directory. The caller closes the copy.
func (s *Server) Copy(ctx context.Context, name string) (*Copy, error) {
	stream, err := s.js.Stream(ctx, "KV_"+name)
	if err != nil {
		return nil, bucketError("open bucket", name, err)
	}
	c := &Copy{conn: s.conn, db: kv.New()}
	if stream.CachedInfo().State.Bytes > maxInMemory {
		if c.temporary, err = os.MkdirTemp("", "kv-copy-*"); err != nil {
			return nil, err
		}
		if c.db, err = kv.Open(c.temporary, kv.SyncNever()); err != nil {
			return nil, errors.Join(err, os.RemoveAll(c.temporary))
		}
	}
	if c.replica, err = natskv.OpenReplica(ctx, c.db, s.js, name); err != nil {
		return nil, errors.Join(bucketError("open bucket", name, err), c.Close())
	}
	c.starting = c.replica.State().Reason
	return c, nil
}

// Bucket returns the copy when it has everything that the server had at the call. It waits as long as the first copying
// takes, but not for a server that has gone away.
func (c *Copy) Bucket(ctx context.Context) (*kv.Bucket, error) {
	for {
		waiting, cancel := context.WithTimeout(ctx, patience)
		err := c.replica.Refresh(waiting)
		cancel()
		if err == nil {
			return c.db.Bucket(ctx, c.replica.Bucket())
		}
		state := c.replica.State()
		copying := c.conn.IsConnected() && (state.Connected || state.Reason == c.starting)
		if !copying || ctx.Err() != nil || errors.Is(err, kv.ErrClosed) {
			return nil, unavailable(err)
		}
	}
}

// Close removes the copy.
func (c *Copy) Close() error { return errors.Join(c.db.Close(), os.RemoveAll(c.temporary)) }

// Past calls f with a bucket whose past the engine can tell. That of a server is copied.
func Past(ctx context.Context, b Bucket, f func(*kv.Bucket) error) (err error) {
	if b, ok := b.(Local); ok {
		return f(b.Bucket)
	}
	c, err := b.(*Remote).server.Copy(ctx, b.Name())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	copied, err := c.Bucket(ctx)
	if err != nil {
		return err
	}
	_ = c.replica.Close() // it never fails, and f sees one state
	return f(copied)
}
