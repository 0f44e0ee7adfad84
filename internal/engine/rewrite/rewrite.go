// Package rewrite is the rule by which a load into a bucket that evicts ends with all its keys, if
// they fit. Bucket.Load and "kv load" share it.
//
// A load skips keys that need no change. These are older than the keys that it writes, so the
// bucket evicts them first, even if it also holds keys that the load does not mention.
package rewrite

// Run writes keys of a load again while lost reports that some are evicted. The first round writes
// the skipped and the evicted keys: the evicted ones alone would evict the next. If that has
// evicted keys that the load wrote, the second round writes all keys, which makes them the newest.
func Run(lost func() bool, rewrite func(all bool) error) error {
	for _, all := range []bool{false, true} {
		if !lost() {
			return nil
		}
		if err := rewrite(all); err != nil {
			return err
		}
	}
	return nil
}

// Overhead is an upper bound for the bytes that a server adds to a key, its value and the name of
// its bucket: the record, and the headers of a conditional write in a batch.
const Overhead = 320

// MayHaveEvicted reports whether a bucket that holds a number of bytes is too full for revisions of
// a size. If not, it has not evicted them. A server does not report why it has removed a revision.
func MayHaveEvicted(held, size, maxBytes int64) bool { return held+size > maxBytes }
