package crashfs

import (
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"
)

// A node is a file or a directory. It has one name, or none after it was removed.
type node struct {
	dir     bool
	locked  bool
	removed bool // removed or replaced, as calls see it
	file         // contents, unless it is a directory
}

// copy returns a copy of the node without its lock.
func (n *node) copy() *node {
	c := &node{dir: n.dir, removed: n.removed}
	c.visible = n.visible.clone()
	c.durable = n.durable.clone()
	c.pending = slices.Clone(n.pending)
	c.lost = n.lost
	return c
}

// A tree is the entries of all directories. The tree that calls see and the tree on the disk share
// their nodes.
type tree struct {
	root *node
	dirs map[*node]map[string]*node
}

func newTree(root *node) tree { return tree{root: root, dirs: map[*node]map[string]*node{}} }

// clone returns a copy of the tree with the same nodes.
func (t tree) clone() tree {
	c := newTree(t.root)
	for dir, entries := range t.dirs {
		c.dirs[dir] = maps.Clone(entries)
	}
	return c
}

// copy returns a copy of the tree with the nodes that copyOf returns. It omits the nodes for which
// copyOf returns nil.
func (t tree) copy(copyOf func(*node) *node) tree {
	c := newTree(copyOf(t.root))
	for dir, entries := range t.dirs {
		if copyOf(dir) == nil {
			continue
		}
		c.dirs[copyOf(dir)] = map[string]*node{}
		for name, n := range entries {
			c.dirs[copyOf(dir)][name] = copyOf(n)
		}
	}
	return c
}

// A dirEntry is a name in a directory. The root has the zero dirEntry.
type dirEntry struct {
	dir  *node
	name string
}

// at returns the node at a dirEntry, or nil.
func (t tree) at(p dirEntry) *node { return t.dirs[p.dir][p.name] }

// unlink removes all names of a node.
func (t tree) unlink(removed *node) {
	for _, entries := range t.dirs {
		maps.DeleteFunc(entries, func(_ string, n *node) bool { return n == removed })
	}
}

// find returns the dirEntry of a path and the node there, or nil. Only the last element may be
// missing.
func (t tree) find(path string) (p dirEntry, n *node, err error) {
	n = t.root
	for _, name := range split(path) {
		switch {
		case n == nil:
			return dirEntry{}, nil, fs.ErrNotExist
		case !n.dir:
			return dirEntry{}, nil, syscall.ENOTDIR
		}
		p = dirEntry{n, name}
		n = t.at(p)
	}
	return p, n, nil
}

// split returns the elements of a path from the root. Like filepath.Clean, it removes ".." together
// with the element before it.
func split(path string) (names []string) {
	path = strings.Clone(path[len(filepath.VolumeName(path)):]) // the tree keeps the names
	isSeparator := func(r rune) bool { return r < utf8.RuneSelf && os.IsPathSeparator(byte(r)) }
	for name := range strings.FieldsFuncSeq(path, isSeparator) {
		switch name {
		case ".":
		case "..":
			names = names[:max(0, len(names)-1)]
		default:
			names = append(names, name)
		}
	}
	return names
}

// walk yields all nodes and their paths in the order of the names, directories before their
// entries.
func (t tree) walk() iter.Seq2[string, *node] {
	return func(yield func(string, *node) bool) { t.walkFrom("", t.root, yield) }
}

func (t tree) walkFrom(path string, n *node, yield func(string, *node) bool) bool {
	if !yield(path, n) {
		return false
	}
	for _, name := range slices.Sorted(maps.Keys(t.dirs[n])) {
		if !t.walkFrom(filepath.Join(path, name), t.dirs[n][name], yield) {
			return false
		}
	}
	return true
}

// size returns the visible bytes of a node and of all below it.
func (t tree) size(n *node) int64 {
	size := n.visible.size
	for _, entry := range t.dirs[n] {
		size += t.size(entry)
	}
	return size
}

// under returns a node and all nodes below it.
func (t tree) under(n *node) map[*node]bool {
	nodes := map[*node]bool{}
	t.walkFrom("", n, func(_ string, n *node) bool {
		nodes[n] = true
		return true
	})
	return nodes
}
