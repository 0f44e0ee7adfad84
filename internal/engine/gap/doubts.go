package gap

// Doubts are the revisions before which a replica cannot trust its histories, because the origin
// may have expired markers or evicted values there. They add to what the replica infers from its
// missing revisions and its configuration.
//
// A replica of a stream on a server has no [Gaps]. It learns of expired markers and earlier
// evictions from the metadata of the stream, and from what it sees while it follows. Keeping that
// in memory is not enough: after a restart, in a backup, or in a reader in another process, reads
// of the past would be wrong. So the replica stores a summary with its configuration, without any
// keys. With Markers 4, for example:
//
//	1 put a   (2 is missing)   3 put b   4 put a
//
// Revision 2 may have been a delete marker of a, so the state of a at revisions 2 and 3 is unknown.
type Doubts struct {
	// Delete markers may have expired between the values of a key before this revision.
	Markers uint64 `json:"markers,omitempty"`
	// Values that were current before this revision may have been evicted.
	Evicted uint64 `json:"evicted,omitempty"`
	// The process that writes the replica knows which values were deleted by markers that have
	// expired (see [Ends]), but only in memory. It saves this flag once instead of each of them.
	// Any other process must assume that markers may have expired up to the newest revision.
	Ends bool `json:"ends,omitempty"`
}

// With returns the union of d and other.
func (d Doubts) With(other Doubts) Doubts {
	return Doubts{
		Markers: max(d.Markers, other.Markers),
		Evicted: max(d.Evicted, other.Evicted),
		Ends:    d.Ends || other.Ends,
	}
}

// UpTo returns d for a process that does not have the ends in memory, given the newest revision of
// the log.
func (d Doubts) UpTo(newest uint64) Doubts {
	if d.Ends {
		d.Markers = max(d.Markers, newest)
	}
	return d
}
