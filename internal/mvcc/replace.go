package mvcc

// Replace moves the versions and the configuration of another engine into one that follows a log in
// memory, because that log was restored. The other engine has no users, and the caller closes it.
//
// Watchers stop with an error, and open views are closed: see [View.IsReplaced]. A concurrent read
// of one key finds its old or its new version.
func (e *Engine) Replace(from *Engine, watcherErr error) error {
	e.lock()
	defer e.unlock()
	if err := e.Err(); err != nil {
		return err
	}
	from.lock()
	defer from.unlock()
	e.firstViewOfLog.Store(e.views.nextNumber) // first, so that listings report it no later than watchers
	e.watchers.stopAll(watcherErr)
	e.closeReplacedViews()
	e.positions.Reuse(e.index.lastInCommon(&from.index), e.Published())
	e.index.takeOver(&from.index)
	e.expiry.deadlines.Clear(false)
	from.expiry.deadlines.Ascend(func(v *Version) bool {
		e.expiry.add(v)
		return true
	})
	e.clock.ahead.Store(from.clock.ahead.Load())
	e.setConfig(*from.config.Load(), e.config.Load().TTL)
	e.expiry.retimedUpTo.Store(0)
	e.positions.SetFloor(e.floorOfCopy())
	return nil
}

// closeReplacedViews closes all views, and leaves the versions that they retain to the garbage
// collector.
func (e *Engine) closeReplacedViews() {
	vs := &e.views
	for _, v := range vs.all() {
		vs.remove(v)
		v.invalidate()
		v.retained = nil
	}
	vs.lastVanished = 0
}

// IsReplaced reports whether [Engine.Replace] was called after the view was opened. If the view
// was open then, its listings have stopped early, and its lookups are unreliable.
func (v *View) IsReplaced() bool { return v.number < v.engine.firstViewOfLog.Load() }

// lastInCommon returns the greatest revision that stands for the same write in two indexes, or 0.
func (x *index) lastInCommon(other *index) (last uint64) {
	newest := min(x.published.Load(), other.published.Load())
	for v := range x.revisions.between(0, newest) {
		if same := other.revisions.at(v.Revision); same != nil && same.Created == v.Created {
			last = v.Revision
		}
	}
	return last
}

// takeOver replaces all versions by those of another index. The table never lacks a key that both
// have, and the published revision covers the versions of both until the old ones are gone.
func (x *index) takeOver(from *index) {
	newest := from.published.Load()
	x.drops.begin()
	defer x.drops.end()
	x.published.Store(max(x.published.Load(), newest))
	var gone []*Version
	for v := range x.table.all() {
		if from.newest(v.Key) == nil {
			gone = append(gone, v)
		}
	}
	for _, v := range gone {
		x.table.remove(hashOf(v.Key), v)
	}
	for v := range from.table.all() {
		hash := hashOf(v.Key)
		if old := x.table.load(hash, v.Key); old != nil {
			x.table.replace(hash, old, v)
		} else {
			x.table.insert(hash, v)
		}
	}
	x.published.Store(newest)

	x.revisions.clear()
	x.revisions.empty = 0
	for v := range from.revisions.between(0, newest) {
		x.revisions.add(v.Revision, hashOf(v.Key))
	}
	for kind := range x.ordered {
		x.ordered[kind].reset()
		x.ordered[kind].first++ // so that a merge in progress does not install its tree
	}
	x.flags.Or(from.flags.Load())
	x.lastCreated = from.lastCreated
	x.counts = from.counts
	x.keptAfter = 0
	x.spareLogs = nil
}
