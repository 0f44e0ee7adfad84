package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/internal/disk/dirlock"
)

// slowRound is how long a round of CatchUp can take without being repeated.
const slowRound = time.Second

// A ReplicaSet keeps replicas of all buckets of a server in a database, for a backup. Each bucket
// has its own goroutine, so a bucket without a majority does not hold up the others.
type ReplicaSet struct {
	ReplicaSetOptions
	server  *Server
	db      *kv.DB
	life    context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
	workers map[string]*bucketWorker // only CatchUp and SameStream use the map
}

// ReplicaSetOptions configure a ReplicaSet.
type ReplicaSetOptions struct {
	// Patience is how long CatchUp waits for a download, if that exceeds the timeout of the server.
	Patience time.Duration
	// OnSkip is called once for each stream that is named like a bucket, and gets no replica.
	OnSkip func(bucket, reason string)
	// OnOmit is called in each round for a bucket that no replica can hold. If it is nil, such a
	// bucket keeps its earlier replica, and CatchUp reports it as behind.
	OnOmit func(bucket string, reason error)
	// OnClosed is called when the client has given up the connection, as for rejected credentials.
	OnClosed func()
}

// OpenReplicaSet continues the replicas in db, whose directory is dir. It fails if db has any other
// bucket. It makes no request.
func (s *Server) OpenReplicaSet(ctx context.Context, db *kv.DB, dir string, o ReplicaSetOptions) (*ReplicaSet, error) {
	if err := claimForReplicas(ctx, db, dir); err != nil {
		return nil, err
	}
	s.conn.SetClosedHandler(func(*nats.Conn) { o.OnClosed() })
	set := &ReplicaSet{ReplicaSetOptions: o, server: s, db: db, workers: map[string]*bucketWorker{}}
	set.life, set.stop = context.WithCancel(context.WithoutCancel(ctx)) // the last point follows a signal
	return set, nil
}

// claimForReplicas marks a directory that has no buckets, or checks that a set has created them all.
// A set deletes the replicas whose buckets the server lacks. So it must not take over the replicas of a
// service, or a restored backup, which consists of replicas too.
func claimForReplicas(ctx context.Context, db *kv.DB, dir string) error {
	names, err := db.BucketNames(ctx)
	if err != nil {
		return err
	}
	mark := filepath.Join(dir, dirlock.ReplicasNote)
	if len(names) == 0 {
		return os.WriteFile(mark, nil, 0o600)
	}
	for _, name := range names {
		isOwn := paths.Exists(mark)
		if isOwn {
			_, err = storedIdentity(ctx, db, name)
			isOwn = !errors.Is(err, kv.ErrNotReplica)
		}
		if !isOwn {
			return fmt.Errorf("--replica-dir needs a directory of its own, but %s has the bucket %s, which is not a replica of kv backup", dir, name)
		}
	}
	return nil
}

// InheritReplicaSet lets a ReplicaSet continue the repaired or converted copy of its directory. For the
// copy of any other directory, it does nothing.
func InheritReplicaSet(dir, copied string) error {
	if !paths.Exists(filepath.Join(dir, dirlock.ReplicasNote)) {
		return nil
	}
	return os.WriteFile(filepath.Join(copied, dirlock.ReplicasNote), nil, 0o600)
}

// Close stops the replicas.
func (set *ReplicaSet) Close() {
	set.stop()
	set.running.Wait()
}

// CatchUp makes the database hold every write that the server had acknowledged before the call. It
// returns the buckets for which it cannot confirm that, with the reasons. It waits for a bucket only
// once in each outage. Calls must not run concurrently.
//
// A slow round is repeated once. A point gets its time when CatchUp has returned, and would otherwise
// claim that time for buckets that were confirmed before a long download of another one.
func (set *ReplicaSet) CatchUp(ctx context.Context) (behind map[string]error, err error) {
	began := time.Now()
	behind, err = set.round(ctx)
	if err != nil || time.Since(began) < slowRound || len(behind) == len(set.workers) {
		return behind, err
	}
	return set.round(ctx)
}

// SameStream reports whether the stream of a replica was identified on the present connection, or on
// the last one during an outage. After a reconnect, a replica continues by itself, even with a
// recreated stream if no revision contradicts it. It must not be called concurrently with CatchUp.
func (set *ReplicaSet) SameStream(bucket string) bool {
	w := set.workers[bucket]
	return w != nil && w.identifiedOn.Load() == set.connection()
}

// connection returns the number of the present or last connection, from 1.
func (set *ReplicaSet) connection() uint64 { return set.server.conn.Stats().Reconnects + 1 }

// round lists the buckets, and asks each worker for a confirmation.
func (set *ReplicaSet) round(ctx context.Context) (behind map[string]error, err error) {
	local, err := set.db.BucketNames(ctx)
	if err != nil {
		return nil, err
	}
	listed, listErr := set.server.namesWithMirrors(ctx)
	names := slices.Concat(local, listed)
	for _, name := range names {
		set.add(name)
	}
	if listErr == nil {
		set.removeExcept(names)
	}
	for _, w := range set.workers {
		w.request()
	}
	if listErr != nil {
		return set.allBehind(ctx, local, fmt.Errorf("list the buckets: %w", listErr))
	}
	// A request that times out must fail first, because its error names the cause.
	waiting, cancel := context.WithTimeout(ctx, max(set.Patience, set.server.timeout*3/2))
	defer cancel()
	behind = map[string]error{}
	for name, w := range set.workers {
		err := w.await(ctx, waiting.Done())
		if err != nil {
			behind[name] = err
		}
	}
	return behind, ctx.Err()
}

// allBehind is the result of a round whose listing has failed. Its point cannot be complete, because
// a new bucket may be missing, but it saves the writes that the replicas have received.
func (set *ReplicaSet) allBehind(ctx context.Context, local []string, cause error) (map[string]error, error) {
	if len(local) == 0 {
		return nil, cause
	}
	behind := map[string]error{}
	for name, w := range set.workers {
		if !w.isSkipped.Load() {
			behind[name] = cause
		}
	}
	return behind, ctx.Err()
}

// add starts the worker for a bucket, unless it is running.
func (set *ReplicaSet) add(name string) {
	if set.workers[name] != nil {
		return
	}
	ctx, stop := context.WithCancel(set.life)
	w := &bucketWorker{
		set: set, name: name, stop: stop,
		wake: make(chan struct{}, 1), changed: make(chan struct{}, 1), stopped: make(chan struct{}),
	}
	set.workers[name] = w
	set.running.Go(func() { w.run(ctx) })
}

// removeExcept stops the workers of all other buckets.
func (set *ReplicaSet) removeExcept(names []string) {
	slices.Sort(names)
	for name, w := range set.workers {
		if _, found := slices.BinarySearch(names, name); !found {
			w.stop()
			<-w.stopped
			delete(set.workers, name)
		}
	}
}

// namesWithMirrors lists all streams that are named like buckets. BucketNames lists by subject, so
// it omits mirrors.
func (s *Server) namesWithMirrors(ctx context.Context) ([]string, error) {
	if !s.conn.IsConnected() { // the request would wait for its timeout
		return nil, s.connectionError()
	}
	return s.bucketNames(ctx, "")
}

// connectionError describes a connection that is down.
func (s *Server) connectionError() error {
	if s.conn.IsClosed() {
		return fmt.Errorf("the connection is closed: %w", cmp.Or(s.conn.LastError(), nats.ErrConnectionClosed))
	}
	return errors.New("the connection is interrupted")
}
