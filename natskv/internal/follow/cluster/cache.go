package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/follow"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/follow/replica"
	"github.com/revkv/kv/store"
)

// openDatabase creates the database that holds the caches, in memory or on disk.
func (r *remote) openDatabase(ctx context.Context) error {
	if r.Cache == nil {
		r.db = inside.KV.NewCluster(r)
		return nil
	}
	err := r.Cache.Open(r.Log, func(backend store.Backend) (err error) {
		r.db, err = inside.KV.OpenCluster(r, backend, r.Cache.Keys)
		return err
	})
	if errors.Is(err, kv.ErrInvalidOption) {
		return err
	}
	if err != nil {
		return fmt.Errorf("open the cache: %w", err)
	}
	r.discardObsolete(ctx)
	return nil
}

// discardObsolete deletes the stored caches of buckets that no longer exist, because the program
// may never open those buckets again. If the stream of a cache does not respond, the cache stays,
// and is checked before its use.
func (r *remote) discardObsolete(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	var checks sync.WaitGroup
	for name, stored := range inside.KV.Stored(r.db) {
		checks.Go(func() {
			info, err := r.info(ctx, name)
			if errors.Is(err, jetstream.ErrStreamNotFound) || err == nil && !replica.IsCacheOf(stored, info) {
				r.discardStored(name)
			}
		})
	}
	checks.Wait()
}

// discardStored deletes the stored cache of a bucket that has no replicator, if there is one.
func (r *remote) discardStored(name string) {
	if stored, ok := inside.KV.Stored(r.db)[name]; ok {
		_ = stored.Close() // the next Open retries
	}
}

// spoolsFor returns the place for the temporary files of a move. It prefers the directory of the
// cache, because the system's can be in memory. They are encrypted if the source or the cache is.
func (r *remote) spoolsFor(source *kv.Bucket) spools {
	s := spools{keys: inside.KV.KeysOf(inside.KV.DatabaseOf(source))}
	if r.Cache == nil {
		return s
	}
	s.keys = cmp.Or(s.keys, r.Cache.Keys)
	if _, err := os.Stat(r.Cache.Temp()); err == nil { // the cache can be on a simulated disk
		s.dir = r.Cache.Temp()
	}
	return s
}

// openStaging returns an empty database, which is on disk if there is a cache.
func (r *remote) openStaging() (db *kv.DB, discard func(), err error) {
	if r.Cache == nil {
		db = kv.New()
		return db, func() { _ = db.Close() }, nil
	}
	dir := filepath.Join(r.Cache.Temp(), rand.Text())
	db, err = kv.Open(dir, kv.SyncNever(), kv.FileSystem(r.Cache.FS), inside.KV.Encrypt(r.Cache.Keys.ForTemporaryDir()))
	discard = func() {
		_ = db.Close()             // its contents are no longer needed
		_ = r.Cache.RemoveAll(dir) // the next Open retries
	}
	return db, discard, err
}

// A cacheOrigin implements [follow.Origin], the interface through which the engine of a cache
// forwards its writes and waits for those of others. It pairs the bucket with that cache, because a
// recreated stream gets a new cache, and an Erase through a handle of the old cache must not purge
// the new stream.
type cacheOrigin struct {
	*bucket
	own *kv.Replica
}

// originOf returns the origin of a cache.
func (b *bucket) originOf(c *kv.Replica) follow.Origin {
	if b.remote.Cache == nil {
		return cacheOrigin{b, c}
	}
	return diskCacheOrigin{cacheOrigin{b, c}}
}

// A diskCacheOrigin is the origin of a cache on disk. Unlike a cache in memory, such a cache can be
// corrupt, and can fail to advance although the cluster is healthy.
type diskCacheOrigin struct{ cacheOrigin }

// awaitUsable fails while the cache cannot be written, and waits until a corrupt one is replaced.
func (b diskCacheOrigin) awaitUsable(ctx context.Context) error {
	if err := b.replicator.CacheFault(); err != nil {
		return b.explain(ctx, err)
	}
	if b.cache.Load().IsCorrupt() {
		return b.refresh(ctx)
	}
	return nil
}

func (b diskCacheOrigin) IsBehind() bool {
	return b.replicator.CacheFault() != nil || b.bucket.IsBehind()
}

func (b diskCacheOrigin) BeforeRead(ctx context.Context) error {
	if seam.IsReplicator(ctx) {
		return nil
	}
	if err := b.awaitUsable(ctx); err != nil {
		return err
	}
	return b.bucket.BeforeRead(ctx)
}

func (b diskCacheOrigin) CatchUp(ctx context.Context) error {
	if err := b.awaitUsable(ctx); err != nil {
		return err
	}
	return b.bucket.CatchUp(ctx)
}

func (b diskCacheOrigin) Begin() follow.Committer { return diskCacheCommit{b.bucket.Begin(), b.bucket} }

// A diskCacheCommit sends nothing while the cache cannot be written. The database could neither
// read the write, nor find its outcome after a lost response.
type diskCacheCommit struct {
	follow.Committer
	bucket *bucket
}

func (c diskCacheCommit) Commit(ctx context.Context, p *engine.Proposal) (uint64, error) {
	if err := c.bucket.replicator.CacheFault(); err != nil {
		return 0, fmt.Errorf("kv: %s %q: %w: %w", opWrite, c.bucket.name, kv.ErrNotWritten, err)
	}
	return c.Committer.Commit(ctx, p)
}
