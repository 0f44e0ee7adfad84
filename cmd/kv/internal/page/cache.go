package page

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/store"
)

const (
	cacheSize       = 16 << 20 // bytes for each bucket
	cachedRevisions = 20       // for each key
	entryOverhead   = 200      // estimated bytes of an entry besides its key and value
	maxPreloadKeys  = 1000     // a larger bucket is cached only from its next change on
)

// A valueCache holds previous values of buckets that keep only one revision of a key, which is the
// default. It lets the page show and undo changes there too. The cache is never written to disk,
// and it honors purges and expiry.
type valueCache struct {
	mu      sync.Mutex // also held while values are read from a bucket
	buckets map[string]*cachedBucket
}

type cachedBucket struct {
	created time.Time // distinguishes buckets of the same name
	newest  uint64    // the cache reflects all revisions up to this one
	keys    map[string][]kv.Entry
	size    int
}

// advance caches the revisions that were written since its last call.
func (c *valueCache) advance(ctx context.Context, src *Source, st *kv.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name := st.Config.Bucket
	large := st.Bytes > cacheSize/2
	b := c.buckets[name]
	if b == nil || !b.created.Equal(st.Created) || b.newest > st.Newest || b.size > cacheSize {
		b = &cachedBucket{created: st.Created, keys: map[string][]kv.Entry{}}
		if large || st.Keys > maxPreloadKeys {
			b.newest = st.Newest
		}
		c.buckets[name] = b
	}
	if b.newest == st.Newest {
		return
	}
	// If revisions are skipped, one of them may be a purge, so the cached values must go.
	if large && src.NeedsCopy(name) {
		b.clear()
	} else if err := b.read(ctx, src, name); err != nil {
		b.clear() // the page reports the error when it shows the bucket
	}
	b.newest = st.Newest
}

func (b *cachedBucket) clear() {
	clear(b.keys)
	b.size = 0
}

// read adds the revisions after b.newest, until the cache is full.
func (b *cachedBucket) read(ctx context.Context, src *Source, name string) error {
	engine, err := src.Engine(ctx, name)
	if err != nil {
		return err
	}
	bucket := backend.Local{Bucket: engine}
	for e, err := range bucket.Watch(ctx, backend.Watch{Pattern: ">", From: b.newest + 1}) {
		if err != nil || b.size > cacheSize {
			return err
		}
		if e.Operation != kv.Put || e.Size > summarySize {
			e.Value = nil
		}
		b.add(e)
	}
	return nil
}

// add caches a revision, unless a newer one of its key is cached.
func (b *cachedBucket) add(e kv.Entry) {
	list := b.keys[e.Key]
	if len(list) > 0 && list[len(list)-1].Revision >= e.Revision {
		return
	}
	if rule.EndsHistory(store.Operation(e.Operation)) {
		list = nil
	}
	if len(list) == cachedRevisions {
		list = list[1:]
	}
	b.keys[e.Key] = append(list, e)
	b.size += len(e.Key) + len(e.Value) + entryOverhead
}

// add caches a value that the page is about to overwrite.
func (c *valueCache) add(bucket string, e kv.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.buckets[bucket]; b != nil {
		b.add(e)
	}
}

// revisions returns a copy of the cached revisions of a key, oldest first. It omits a revision
// that has expired together with all older ones, so that expiry never revives a value.
func (c *valueCache) revisions(bucket, key string) []kv.Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.buckets[bucket]
	if b == nil {
		return nil
	}
	list := b.keys[key]
	now := time.Now()
	for i, e := range slices.Backward(list) {
		if !e.Expires.IsZero() && !e.Expires.After(now) {
			return slices.Clone(list[i+1:])
		}
	}
	return slices.Clone(list)
}
