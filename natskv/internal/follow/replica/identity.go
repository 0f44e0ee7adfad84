package replica

import (
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// An Identity distinguishes a stream from other streams that have had its name.
type Identity = onserver.Identity

// IdentityOf returns the identity that a stream info reports.
func IdentityOf(info *jetstream.StreamInfo) Identity {
	id := Identity{Created: info.Created}
	if info.Cluster != nil {
		id.Group = info.Cluster.RaftGroup
	}
	return id
}

// acceptIdentity records that the stream continues the history of the target.
func (s *session) acceptIdentity() {
	s.source.Identity = IdentityOf(s.info)
	if s.isOwned() && s.isServed() {
		s.namePositions()
	}
}

// explainEnd returns why a session has ended. The bucket of an owner is deleted if its name belongs
// to another stream that is no bucket, such as that of a move in progress. If the same stream has become
// a draft, a server is restarting.
func (s *session) explainEnd(err error) error {
	if s.info == nil || !s.isServed() || !s.isOwned() || !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	if !s.source.Matches(IdentityOf(s.info)) {
		return jetstream.ErrStreamNotFound
	}
	if streamcfg.IsDraft(&s.info.Config) {
		return errStreamChanged
	}
	return err
}

// namePositions gives the positions of an owner's cache the creation time that the stream reports.
func (s *session) namePositions() {
	inside.KV.NoteCreated(s.target, s.info.Created, creationSkew(s.info))
}

// restoreSkew is how much later than its peers a server is assumed to create a stream that it
// restores. A move takes longer, so the next bucket of a migration is outside this window.
const restoreSkew = time.Second

// creationSkew returns how much later another member of a stream may report its creation.
func creationSkew(info *jetstream.StreamInfo) time.Duration {
	wasRestored := info.State.Msgs > 0 && info.State.FirstTime.Before(info.Created)
	if wasRestored && IdentityOf(info).Group != "" {
		return restoreSkew
	}
	return 0
}
