package page

import (
	"context"
	"sync"
	"time"

	"github.com/revkv/kv"
)

// maxScannedKeys is the size up to which the keys of a bucket are counted before the user opens it.
const maxScannedKeys = 2000

// A keyCounter counts the keys of buckets on a server, whose own count includes markers.
type keyCounter struct {
	mu      sync.Mutex // also held while keys are counted
	buckets map[string]keyCount
}

type keyCount struct {
	of     bucketVersion
	keys   int
	failed bool // a scan has failed, perhaps for lack of a permission, and is not repeated
}

// A bucketVersion changes whenever the number of keys may have.
type bucketVersion struct {
	created time.Time
	newest  uint64
	values  int
}

// count returns the number of keys with a value, or an upper bound.
func (c *keyCounter) count(ctx context.Context, src *Source, st *kv.Status) (keys int, exact bool) {
	if src.IsDirectory || st.Keys == 0 {
		return st.Keys, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	name := st.Config.Bucket
	version := bucketVersion{st.Created, st.Newest, st.Values}
	var err error
	switch last := c.buckets[name]; {
	case last.of == version:
		return last.keys, true
	case !src.NeedsCopy(name):
		keys, err = countInCopy(ctx, src, name)
	case st.Keys > maxScannedKeys, last.failed:
		return st.Keys, false
	default:
		keys, err = countOnServer(ctx, src, name)
	}
	if err != nil {
		c.buckets[name] = keyCount{failed: ctx.Err() == nil && src.Outage() == nil}
		return st.Keys, false
	}
	c.buckets[name] = keyCount{of: version, keys: keys}
	return keys, true
}

func countInCopy(ctx context.Context, src *Source, name string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, maxPollInterval) // the copy may be incomplete for long
	defer cancel()
	b, err := src.Engine(ctx, name)
	if err != nil {
		return 0, err
	}
	st, err := b.Status(ctx)
	return st.Keys, err
}

func countOnServer(ctx context.Context, src *Source, name string) (keys int, _ error) {
	b, err := src.Bucket(ctx, name)
	if err != nil {
		return 0, err
	}
	for _, err := range b.Entries(ctx, ">", kv.MetaOnly()) {
		if err != nil {
			return 0, err
		}
		keys++
	}
	return keys, nil
}
