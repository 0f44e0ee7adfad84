package compression

import (
	"sync"

	"github.com/revkv/kv/internal/base/shrink"
)

// minCached is the length from which compressing a value takes much longer than caching its block.
const minCached = 512

// A Cache holds the blocks of values that are waiting for their append. Appends to a log are
// serialized, so each writer compresses its own values before it queues (BenchmarkCompression).
//
// A value is identified by its memory, which does not change during a write. The zero value is
// empty, and the methods can be called concurrently.
type Cache struct {
	mu     sync.Mutex
	blocks map[identity][]byte // nil for a value that stays uncompressed
	peak   shrink.Peak
}

// An identity is the memory of a value.
type identity struct {
	first  *byte
	length int
}

func identityOf(value []byte) identity { return identity{&value[0], len(value)} }

// Add compresses a value for a later call of Encode. The value must not change until Remove.
func (c *Cache) Add(value []byte) {
	if len(value) < minCached {
		return
	}
	block := Encode(value)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocks == nil {
		c.blocks = map[identity][]byte{}
	}
	c.blocks[identityOf(value)] = block
}

// Remove undoes Add. If several writers have added the same memory, it does so for all of them.
func (c *Cache) Remove(value []byte) {
	if len(value) < minCached {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.blocks, identityOf(value))
	c.blocks = shrink.Map(c.blocks, &c.peak)
}

// Encode is like the function [Encode], but returns the cached block if there is one.
func (c *Cache) Encode(value []byte) []byte {
	if len(value) < minCached {
		return Encode(value)
	}
	c.mu.Lock()
	block, cached := c.blocks[identityOf(value)]
	c.mu.Unlock()
	if !cached {
		return Encode(value)
	}
	return block
}
