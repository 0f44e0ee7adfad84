package streamcfg

import "github.com/nats-io/nats.go/jetstream"

// A draft is the stream of a move that is not committed. No client accepts it as a bucket.
//
// A moved bucket can become a draft again for a moment: before 2.15, a nats-server that restarts
// can replay the creation of a stream, and only then its updates. In between, that server acts as
// the only replica. So a draft must accept no writes, and its stream info says nothing about the
// bucket.

// moveKey is the metadata that identifies a draft and the move that owns it.
const moveKey = "revkv.moving"

// Draft returns the draft of a stream for the move with an ID.
func Draft(s jetstream.StreamConfig, move string) jetstream.StreamConfig {
	const unlimited = -1
	s.Subjects = []string{"_revkv.moving." + move}
	s.MaxMsgsPerSubject = unlimited
	s.MaxMsgSize = unlimited       // values can be older than the limit
	s.DiscardNewPerSubject = false // it needs a limit
	s.Metadata = map[string]string{moveKey: move}
	return s
}

// MoveOf returns the ID of the move that owns a draft, or "" for another stream.
func MoveOf(s *jetstream.StreamConfig) string {
	if s.MaxMsgsPerSubject > 0 { // a bucket, whose metadata is the user's
		return ""
	}
	return s.Metadata[moveKey]
}

// IsDraft reports whether a stream is a draft.
func IsDraft(s *jetstream.StreamConfig) bool { return MoveOf(s) != "" }
