// Package rewrite is the rule by which a load into a bucket that evicts ends with all its keys, if
// they fit.
//
// A load skips keys that need no change. These are older than the keys that it writes, so the
// bucket evicts them first, even if it also holds keys that the load does not mention. For example,
// a bucket holds three keys, and a load of a, b and c finds a and b unchanged:
//
//	a b x   before the load
//	b x c   c is written, and evicts a
//	c a b   a and b are written again
//
// This package decides which keys are written again ([Run]), and whether a key that a server has
// removed counts as evicted ([Usage]). Its two callers only supply the facts and the values.
// Bucket.Load gets them from the engine's record of evictions. "kv load" also works on a server
// without an engine, so it lists the keys, and reads its file again.
package rewrite

// Run writes keys of a load again while lost reports that some are evicted. It takes at most two
// rounds. In each, write writes the keys that the round selects, except those that another writer
// has removed.
func Run(lost func() bool, write func(Round) error) error {
	for _, round := range []Round{Oldest, All} {
		if !lost() {
			return nil
		}
		if err := write(round); err != nil {
			return err
		}
	}
	return nil
}

// A Round is one attempt to get all keys of a load into the bucket.
type Round int

const (
	// Oldest writes the skipped and the evicted keys. The evicted ones alone would evict the next
	// skipped ones.
	Oldest Round = iota

	// All writes all keys, which makes them the newest of the bucket. It is needed if a key that the
	// load has written is missing after the first round.
	All
)

// A Key is what a load knows about one of its keys.
type Key struct {
	Skipped bool // the load has left a revision from before its start
	Evicted bool // if the load does not record this, the key waits for the round All
}

// Selects reports whether a round writes a key.
func (r Round) Selects(k Key) bool { return r == All || k.Skipped || k.Evicted }
