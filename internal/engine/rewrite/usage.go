package rewrite

// recordOverhead is an upper bound for the bytes that a server adds to a key, its value and the name
// of its bucket: the record, and the headers of a conditional write in a batch.
const recordOverhead = 320

// A Usage is an upper bound for the bytes that a bucket would hold if it had evicted nothing.
//
// A server does not report why it has removed a revision, and a load must not write a key again that
// was erased on purpose. But a bucket evicts only when it is full, and only its oldest revisions.
type Usage struct {
	bytes    int64
	maxBytes int64
	overhead int64 // of each revision
}

// NewUsage returns the usage of an empty bucket with a name and a size limit.
func NewUsage(bucket string, maxBytes int64) Usage {
	return Usage{maxBytes: maxBytes, overhead: int64(recordOverhead + len(bucket))}
}

// Add counts a number of revisions, whose keys, values and headers have a total size.
func (u *Usage) Add(revisions int, size int64) { u.bytes += size + int64(revisions)*u.overhead }

// IsEviction reports whether the removal of a revision counts as an eviction, given the oldest
// revision that remains, or 0 if none does.
func (u *Usage) IsEviction(removed, oldest uint64) bool {
	return u.bytes > u.maxBytes && removed < oldest
}
