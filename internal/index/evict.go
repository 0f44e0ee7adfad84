package index

// Evict drops the oldest versions until Bytes is within a limit, given what it was before the last
// commit. If that was above the limit, a change that has dropped maxBatch versions stops there.
func (c *Change) Evict(limit, before int64, maxBatch int) {
	for {
		size := c.Bytes()
		if size <= limit || size <= before && len(c.Dropped) >= maxBatch {
			return
		}
		v := c.nextOldest()
		if c.keeps(v) {
			c.Drop(v)
			c.Removes = true
		}
		c.EvictedUpTo = v.Revision
	}
}

// nextOldest returns the first linked or planned version after EvictedUpTo. There is one.
func (c *Change) nextOldest() (v *Version) {
	x := c.index
	published := x.published.Load()
	if c.EvictedUpTo == 0 {
		v = x.Oldest()
	} else {
		v = x.revisions.next(c.EvictedUpTo, published)
	}
	if v != nil {
		return v
	}
	return c.Added[max(c.EvictedUpTo, published)-published].Version
}

// keeps reports whether v, a linked or planned version, is kept after the change.
func (c *Change) keeps(v *Version) bool {
	if !c.Exists(v) {
		return false
	}
	last := c.lastOverwrite(v)
	if last == nil {
		return true
	}
	for x := range c.History(last) {
		if x == v {
			return true
		}
	}
	return false
}
