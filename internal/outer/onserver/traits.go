package onserver

import "time"

// Traits are the settings of a stream on which the rules of its writers depend.
type Traits struct {
	History        int64             `json:"max_msgs_per_subject"`
	MaxBytes       int64             `json:"max_bytes"`
	TTL            time.Duration     `json:"max_age"`
	LimitMarkerTTL time.Duration     `json:"subject_delete_marker_ttl"`
	Discard        string            `json:"discard"`
	AllowsTTLs     bool              `json:"allow_msg_ttl"`
	AllowsBatches  bool              `json:"allow_atomic"`
	RePublish      *struct{}         `json:"republish"`
	Mirror         *struct{}         `json:"mirror"`
	Sources        []struct{}        `json:"sources"`
	Metadata       map[string]string `json:"metadata"`
}

// TraitsOf returns the traits in the client's configuration of a stream. It is too slow for each write.
func TraitsOf(config any) (t Traits) {
	_ = convert(config, &t) // fails only for invalid enumerations, which a server rejects
	return t
}

// AllowsProofs reports whether a Put of a key that seems new can have the guard 0. Without this proof, a
// later process cannot tell a first value from one whose predecessors were trimmed, and a rollback
// does not delete the key.
//
// A server stores the guard. It would count against MaxBytes, and a stream that receives a republished
// message would obey it again. The writes to a mirror reach a stream whose settings are unknown.
func (t Traits) AllowsProofs() bool {
	return t.MaxBytes <= 0 && t.RePublish == nil && t.Mirror == nil
}

// AllowsBulkProofs is AllowsProofs for programs, loads and imports. Proofs can double the storage of
// short keys, and every consumer receives them, so these send none to a bucket without a history.
func (t Traits) AllowsBulkProofs() bool { return t.AllowsProofs() && t.History != 1 }

// HasSafeRollups reports whether a server never expires a message of a key while it applies a rollup,
// which would then remove its own message. With limit markers, it expires messages between its writes.
func (t Traits) HasSafeRollups() bool {
	expires := t.TTL > 0 || t.AllowsTTLs
	return !expires || t.History == 1 || t.LimitMarkerTTL > 0
}

// WithDoubts returns the metadata of a stream that is restored with d. Doubts make CreateKeyValue
// find another configuration, so that the program of a plain bucket would not start. Its messages
// tell of expired markers instead: see [ExpiredMarkers].
func (t Traits) WithDoubts(d Doubts) map[string]string {
	if !IsDatabase(t.AllowsBatches, t.AllowsTTLs, t.Metadata) {
		return t.Metadata
	}
	return d.In(t.Metadata)
}

// MetadataAfter returns the metadata of a stream that had other traits before an edit. If the edit
// stops evictions, their end is [Unsettled].
func (t Traits) MetadataAfter(old Traits) map[string]string {
	if !old.evicts() || t.evicts() {
		return t.Metadata
	}
	d := DoubtsOf(t.Metadata)
	d.Evicted = Unsettled
	return d.In(t.Metadata)
}

func (t Traits) evicts() bool { return t.Discard == "old" && t.MaxBytes > 0 }
