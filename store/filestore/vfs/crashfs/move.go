package crashfs

import (
	"math/rand/v2"
	"slices"
	"sync"
)

// A move creates, renames or removes a node. from is zero for a new node, and to for a removed one.
type move struct {
	node     *node
	from, to dirEntry
	failed   bool // a sync of its directory has failed
}

// apply applies the move. It replaces any node that has the new name.
func (m move) apply(t tree) {
	if m.from.dir != nil {
		delete(t.dirs[m.from.dir], m.from.name)
	}
	if m.to.dir == nil {
		return
	}
	if m.from.dir != nil {
		t.unlink(m.node)
	}
	if t.dirs[m.to.dir] == nil {
		t.dirs[m.to.dir] = map[string]*node{}
	}
	t.dirs[m.to.dir][m.to.name] = m.node
}

// try returns the tree after the move, although earlier moves may be missing. It returns t
// unchanged if the move would lose a node that was never removed. Example: LOG is renamed to OLD,
// and a new LOG is created. A disk that has only the new LOG would have lost the old one.
func (m move) try(t tree) tree {
	moved := t.clone()
	m.apply(moved)
	reachable := moved.under(t.root)
	for n := range t.under(t.root) {
		if !reachable[n] && !n.removed {
			return t
		}
	}
	return moved
}

// dirs returns the directories that the move changes, including a removed one.
func (m move) dirs() (dirs []*node) {
	if m.from.dir != nil {
		dirs = append(dirs, m.from.dir)
	}
	switch {
	case m.to.dir == nil && m.node.dir:
		dirs = append(dirs, m.node)
	case m.to.dir != nil && m.to.dir != m.from.dir:
		dirs = append(dirs, m.to.dir)
	}
	return dirs
}

// names are the names of a file system: as calls see them, and on the disk.
type names struct {
	visible tree
	durable tree
	pending []move // moves since the last SyncDir, in order; they lead from durable to visible
}

// move applies a move that becomes durable with the next SyncDir.
func (n *names) move(node *node, from, to dirEntry) {
	if replaced := n.visible.at(to); replaced != nil {
		replaced.removed = true
	}
	node.removed = to.dir == nil
	m := move{node: node, from: from, to: to}
	m.apply(n.visible)
	n.pending = append(n.pending, m)
}

// sync makes the moves in a directory durable. A move between two directories needs all earlier
// moves in both. A move into a directory that is not on the disk yet needs all earlier moves, or
// only half of it would survive.
//
// After a failed sync, the next one writes nothing unless the directory has changed again.
func (n *names) sync(dir *node) {
	dirties := func(m move) bool { return !m.failed && slices.Contains(m.dirs(), dir) }
	if !slices.ContainsFunc(n.pending, dirties) {
		return
	}
	dirs := map[*node]bool{dir: true}
	allEarlier := false // every earlier move is needed
	onDisk := sync.OnceValue(func() map[*node]bool { return n.durable.under(n.durable.root) })
	var done, rest []move
	for _, m := range slices.Backward(n.pending) {
		changed := m.dirs()
		if !allEarlier && !slices.ContainsFunc(changed, func(d *node) bool { return dirs[d] }) {
			rest = append(rest, m)
			continue
		}
		done = append(done, m)
		for _, d := range changed {
			dirs[d] = true
		}
		if len(changed) > 1 && m.to.dir != nil && !onDisk()[m.to.dir] {
			allEarlier = true
		}
	}
	for _, m := range slices.Backward(done) {
		m.apply(n.durable)
	}
	slices.Reverse(rest)
	n.pending = rest
}

// failSync is a sync that fails. A power cut may or may not leave the moves in the directory.
func (n *names) failSync(dir *node) {
	for i, m := range n.pending {
		if slices.Contains(m.dirs(), dir) {
			n.pending[i].failed = true
		}
	}
}

// afterPowerCut returns names that a power cut may leave.
func (n *names) afterPowerCut(rng *rand.Rand) tree {
	t := n.durable
	whole, lost := splitSurvivors(rng, len(n.pending))
	for i, m := range n.pending[:lost] {
		if i < whole || rng.IntN(2) == 0 {
			t = m.try(t)
		}
	}
	return t
}
