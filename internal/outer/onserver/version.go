package onserver

import (
	"fmt"
	"math"
	"strings"
)

// OwnServerName is the name of every server of natskv.
const OwnServerName = "revkv"

// levelKey is in the metadata of each stream that a server reports, from version 2.11 on.
const levelKey = ServerPrefix + "level"

// A Greeting is what a server has told a client about itself. It is empty without a connection. On a
// leaf node, the streams can be on a server of another version.
type Greeting interface {
	ConnectedServerName() string
	ConnectedServerVersion() string
}

// IsBefore reports whether a server has a version before 2.minor.
func IsBefore(server Greeting, minor int) bool {
	var actual int
	_, err := fmt.Sscanf(server.ConnectedServerVersion(), "2.%d", &actual)
	return err == nil && actual < minor
}

// MinorOfTTLs is the version of nats-server, after "2.", that has introduced the TTLHeader.
const MinorOfTTLs = 11

// MayPredateTTLs reports whether the server that has reported a stream may not know the TTLHeader.
func (t Traits) MayPredateTTLs(server Greeting) bool {
	return t.Metadata[levelKey] == "" || IsBefore(server, MinorOfTTLs)
}

// AllRevisions is greater than each revision.
const AllRevisions = math.MaxUint64

// ExpiresKeys reports whether a key ends at the deadline in its TTLHeader. A mirror or a stream
// with sources need not allow TTLs for that, because it receives the limit marker of its origin.
func (t Traits) ExpiresKeys() bool { return t.AllowsTTLs || t.Mirror != nil || len(t.Sources) > 0 }

// IgnoredTTLs returns the revision up to which the TTLHeader has no effect, given the last revision
// of the stream when it had these traits.
//
// An old server stores the header in a stream that does not allow TTLs. A newer one rejects it, so it
// accepts one after last only if TTLs have been allowed since. A server of natskv always obeys it.
func (t Traits) IgnoredTTLs(server Greeting, last uint64) uint64 {
	switch name := server.ConnectedServerName(); {
	case t.ExpiresKeys(), name == OwnServerName, name == "":
		return 0
	case t.MayPredateTTLs(server):
		return AllRevisions
	}
	return last
}

// IgnoreTTL removes the TTL of a message in a stream that does not expire keys. "never" stays,
// because a server exempts such a message from the TTL of any stream.
func (h Header) IgnoreTTL() {
	if !strings.EqualFold(h.get(TTLHeader), never) {
		delete(h, TTLHeader)
	}
}
