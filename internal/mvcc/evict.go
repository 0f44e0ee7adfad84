package mvcc

// With Config.Evict, a change that would leave the bucket above Config.MaxBytes also drops its
// oldest versions. The append that has the writes has the tombstones too, so a crash or a reader in
// another process sees both or neither.
//
// A removed key is announced before the writes that have evicted it. So their revisions are valid
// positions, and the floor of positions needs no save while it follows the newest revision.

// evicts reports whether the bucket drops versions to stay within MaxBytes.
func (c *Config) evicts() bool { return c.Evict && c.MaxBytes > 0 }

// evict drops the oldest versions until the bucket is within a limit, given its size before the
// last commit. If that was above the limit, a change that has dropped a batch stops at that size.
func (c *change) evict(x *index, limit, before int64) {
	for {
		size := x.counts.Bytes + c.growth
		if size <= limit || size <= before && len(c.dropped) >= maxBatch {
			return
		}
		v := c.nextOldest(x)
		if c.keeps(v) {
			c.drop(v)
			c.removes = true
		}
		c.evictedUpTo = v.Revision
		if v.isPlanned() { // a watcher can receive it before it learns of the removal
			c.floor = v.Revision + 1
		}
	}
}

// nextOldest returns the first linked or planned version after evictedUpTo. There is one.
func (c *change) nextOldest(x *index) (v *Version) {
	published := x.published.Load()
	if c.evictedUpTo == 0 {
		v = x.oldest()
	} else {
		v = x.revisions.next(c.evictedUpTo, published)
	}
	if v != nil {
		return v
	}
	return c.added[max(c.evictedUpTo, published)-published].Version
}

// evictAll brings the bucket within a limit that was lowered, in batches between which other calls
// proceed. After a failed append, later commits continue. Both locks are held.
func (e *Engine) evictAll() {
	for e.Err() == nil && e.readOnly == nil {
		config := e.config.Load()
		if !config.evicts() || e.index.counts.Bytes <= config.MaxBytes {
			return
		}
		e.next.evict(&e.index, config.MaxBytes, e.index.counts.Bytes)
		if err := e.apply(&e.next); err != nil {
			return
		}
		e.yield()
	}
}
