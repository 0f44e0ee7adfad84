package backend

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

const (
	// electionPatience limits the attempts to open the bucket of a lock.
	electionPatience = 30 * time.Second
	// probeTimeout is how long a server may take to answer a ping after a request has timed out.
	probeTimeout = time.Second
)

// lockHeader identifies the process that has written a lock. The name of the holder is not unique,
// because containers can share a host name and a process ID.
const lockHeader = "Kv-Lock-Id"

// LockBucket is [Server.Bucket], but outlasts a restart or an election.
func (s *Server) LockBucket(ctx context.Context, name string) (*Remote, error) {
	// The client applies the timeout of a request only to a context without a deadline.
	unlimited, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	unlink := context.AfterFunc(ctx, cancel)
	defer unlink()
	deadline := time.Now().Add(electionPatience)
	for {
		var b *Remote
		err := s.supervise(unlimited, func(ctx context.Context) (err error) {
			b, err = s.open(ctx, name)
			return err
		})
		if err == nil {
			return b, b.checkWritable()
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if !s.isUnavailable(err) || time.Now().After(deadline) {
			return nil, s.bucketError("open bucket", name, err)
		}
		select {
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// isUnavailable reports whether a request has failed as it does during a restart or an election.
func (s *Server) isUnavailable(err error) bool {
	api, isAPIError := errors.AsType[*jetstream.APIError](err)
	switch {
	case errors.Is(s.conn.LastError(), nats.ErrPermissionViolation), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		return false
	case errors.Is(err, nats.ErrNoResponders), errors.Is(err, jetstream.ErrJetStreamNotEnabled):
		return !s.conn.IsConnected() || s.conn.ConnectedClusterName() != ""
	case isAPIError:
		return api.Code == http.StatusServiceUnavailable
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrDisconnected)
}

// supervise makes a request whose caller retries. It abandons the request if the connection breaks,
// because no response can arrive then. After a timeout it checks the connection, because the client
// takes longer than a short TTL to notice a server that has silently disappeared.
func (s *Server) supervise(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	broken := s.conn.StatusChanged(nats.RECONNECTING)
	defer s.conn.RemoveStatusListener(broken)
	go func() {
		if _, ok := <-broken; ok {
			cancel(nats.ErrDisconnected)
		}
	}()
	err := request(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		go s.probe()
	}
	if errors.Is(err, context.Canceled) && context.Cause(ctx) == nats.ErrDisconnected {
		return nats.ErrDisconnected
	}
	return err
}

// probe replaces the connection if the server does not answer a ping.
func (s *Server) probe() {
	if s.conn.IsConnected() && errors.Is(s.conn.FlushTimeout(probeTimeout), nats.ErrTimeout) {
		_ = s.conn.ForceReconnect() // fails only if the connection is closed
	}
}

// Lock returns the bucket for package lease. Its errors are those of the client.
func (b *Remote) Lock(l Lock) jetstream.KeyValue {
	return &remoteLock{
		KeyValue: b.client, remote: b, codec: lockCodec{Lock: l}, id: rand.Text(), keyTTL: b.server.Limits(b.Config()).TTL,
	}
}

type remoteLock struct {
	jetstream.KeyValue
	remote *Remote
	codec  lockCodec
	id     string // the value of lockHeader
	keyTTL bool   // keys can have a TTL; otherwise the values of package lease are stored unchanged

	revision atomic.Uint64 // of the last update, or 0
}

// newest returns the newest revision of a key, which can be a marker.
func (r *remoteLock) newest(ctx context.Context, key string) (e kv.Entry, err error) {
	err = r.remote.server.supervise(ctx, func(ctx context.Context) error {
		msg, err := r.remote.stream.GetLastMsgForSubject(ctx, r.remote.filter(key))
		if err == nil {
			e = r.remote.entry(msg)
		}
		return err
	})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return e, jetstream.ErrKeyNotFound
	}
	return e, err
}

func (r *remoteLock) Get(ctx context.Context, key string) (jetstream.KeyValueEntry, error) {
	e, err := r.newest(ctx, key)
	if err != nil {
		return nil, err
	}
	if e.Operation != kv.Put {
		return nil, jetstream.ErrKeyNotFound
	}
	return r.codec.decode(e, slices.Contains(e.Headers[lockHeader], r.id)), nil
}

func (r *remoteLock) Create(ctx context.Context, key string, value []byte, _ ...jetstream.KVCreateOpt) (uint64, error) {
	e, err := r.newest(ctx, key)
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound):
		return r.Update(ctx, key, value, 0)
	case err != nil:
		return 0, err
	case e.Operation == kv.Put:
		return 0, jetstream.ErrKeyExists
	}
	return r.Update(ctx, key, value, e.Revision)
}

func (r *remoteLock) Update(ctx context.Context, key string, value []byte, last uint64) (revision uint64, err error) {
	err = r.remote.server.supervise(ctx, func(ctx context.Context) (err error) {
		if r.keyTTL {
			revision, err = r.publishWithID(ctx, r.codec.encode(Update, key, value, last))
		} else {
			revision, err = r.KeyValue.Update(ctx, key, value, last)
		}
		return err
	})
	r.revision.Store(revision) // 0 if the outcome is unknown
	return revision, err
}

// publishWithID omits lockHeader if it exceeds the size limit of the bucket. The lock is still
// exclusive then, but the holder cannot recognize its write after a lost response.
func (r *remoteLock) publishWithID(ctx context.Context, w Write) (uint64, error) {
	revision, err := r.publish(ctx, w, nats.Header{lockHeader: {r.id}})
	if api, ok := errors.AsType[*jetstream.APIError](err); ok && api.ErrorCode == codeTooLarge || errors.Is(err, kv.ErrValueTooLarge) {
		return r.publish(ctx, w, nil)
	}
	return revision, err
}

// publish sends a conditional write with a TTL and headers, which the client cannot.
func (r *remoteLock) publish(ctx context.Context, w Write, header nats.Header) (uint64, error) {
	w.Headers = header
	msg, err := r.remote.messageOf(w)
	if err != nil {
		return 0, err
	}
	guardKey(msg, w.Revision)
	sent := time.Now()
	ack, err := r.remote.send(ctx, msg)
	if err == nil {
		err = r.remote.verifyRollup(ctx, w, msg, sent)
	}
	if err != nil {
		return 0, err
	}
	return ack.Sequence, nil
}

// Delete gives the marker the DeleteMarkerTTL of the bucket, if it knows the revision that the
// options expect. Only the client can read them.
func (r *remoteLock) Delete(ctx context.Context, key string, opts ...jetstream.KVDeleteOpt) error {
	if last := r.revision.Swap(0); last > 0 && r.remote.config.DeleteMarkerTTL > 0 {
		return r.remote.server.supervise(ctx, func(ctx context.Context) error {
			_, err := r.publish(ctx, Write{Method: Delete, Key: key, Revision: last}, nil)
			return err
		})
	}
	return r.remote.server.supervise(ctx, func(ctx context.Context) error { return r.KeyValue.Delete(ctx, key, opts...) })
}

func (r *remoteLock) Purge(ctx context.Context, key string, opts ...jetstream.KVDeleteOpt) error {
	return r.remote.server.supervise(ctx, func(ctx context.Context) error { return r.KeyValue.Purge(ctx, key, opts...) })
}
