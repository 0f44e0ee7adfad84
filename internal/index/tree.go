package index

// A tree hides the type of a [logTree], so that importers do not compile its methods again: see
// package sorted. It is no sorted.Set, because a callback that passes an interface escapes to the heap.
type tree struct{ hidden any }

func newTree() tree { return tree{newLogTree()} }

// logsOf is no method, because the signature of a method is as reachable as a field.
func logsOf(t tree) *logTree { return t.hidden.(*logTree) }

func (t tree) Len() int                { return logsOf(t).Len() }
func (t tree) ReplaceOrInsert(it item) { logsOf(t).ReplaceOrInsert(it) }
func (t tree) Delete(it item)          { logsOf(t).Delete(it) }

// cloneTree returns a copy-on-write clone of a tree that others may read and clone concurrently.
// Unlike BTreeG.Clone it does not write to t. So t still owns the shared nodes, and must not be
// changed while the clone is in use.
func cloneTree(t tree) tree {
	handle := *logsOf(t)
	return tree{handle.Clone()}
}
