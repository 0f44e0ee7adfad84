package gap

// Doubts are what the copy of a log without [Gaps] must assume, beyond its missing revisions and its
// configuration. They are stored with that configuration, because forgetting them would make reads of
// the past wrong: also in a backup, or in a reader in another process.
type Doubts struct {
	// Delete markers may have expired between the values of a key before this revision.
	Markers uint64 `json:"markers,omitempty"`
	// Values that were current before this revision may have been evicted.
	Evicted uint64 `json:"evicted,omitempty"`
	// The writer of the copy has known of expired markers, key by key, and does not save each of them.
	Ends bool `json:"ends,omitempty"`
}

// With returns the doubts that cover both d and other.
func (d Doubts) With(other Doubts) Doubts {
	return Doubts{
		Markers: max(d.Markers, other.Markers),
		Evicted: max(d.Evicted, other.Evicted),
		Ends:    d.Ends || other.Ends,
	}
}

// UpTo returns d for a process that lacks the Ends of a log with a newest revision.
func (d Doubts) UpTo(newest uint64) Doubts {
	if d.Ends {
		d.Markers = max(d.Markers, newest)
	}
	return d
}
