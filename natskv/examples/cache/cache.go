// Package cache caches the rows of a database in memory. A writer that changes a row puts its key
// into a NATS Key-Value bucket, which invalidates the row in all caches.
package cache

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// A Cache is a read-through cache. It stores rows only while Follow is running.
type Cache struct {
	read func(key string) string // from the database

	mu      sync.Mutex
	rows    map[string]string // nil while there is no watcher
	changes int
}

// New returns a cache that reads missing rows with read.
func New(read func(key string) string) *Cache { return &Cache{read: read} }

// Get returns a row.
func (c *Cache) Get(key string) string {
	c.mu.Lock()
	row, ok := c.rows[key]
	changes := c.changes
	c.mu.Unlock()
	if ok {
		return row
	}
	row = c.read(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rows != nil && changes == c.changes { // otherwise the row may have changed since it was read
		c.rows[key] = row
	}
	return row
}

// Follow invalidates changed rows until ctx is done. When a watcher closes, changes can be missed,
// so Follow invalidates all rows.
func (c *Cache) Follow(ctx context.Context, b jetstream.KeyValue) {
	for ctx.Err() == nil {
		w, err := b.WatchAll(ctx, jetstream.UpdatesOnly())
		if err != nil {
			time.Sleep(time.Second)
			continue
		}
		c.reset(map[string]string{})
		for e := range w.Updates() {
			c.drop(e.Key())
		}
		c.reset(nil)
	}
}

func (c *Cache) drop(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.rows, key)
	c.changes++
}

func (c *Cache) reset(rows map[string]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rows = rows
	c.changes++
}
