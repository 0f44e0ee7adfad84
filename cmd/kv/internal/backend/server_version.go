package backend

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
)

// An older server accepts the settings and headers that it does not know, and ignores them. This file
// rejects them before they are sent.

var errServerLacksTTLs = needsVersion("a TTL of a key", "2.11")

func needsVersion(feature, version string) error {
	return fmt.Errorf("%w: %s needs nats-server %s or later", errors.ErrUnsupported, feature, version)
}

// minorOfMetadata is the version, after "2.", that has introduced metadata, compression and the
// subject transforms of sources.
const minorOfMetadata = 10

// newerSettings are the settings that servers before a minor version ignore.
var newerSettings = []struct {
	minor int
	err   error
	isSet func(jetstream.StreamConfig) bool
}{
	// Transactions need 2.12. But 2.11 is accepted with a note, because the flag also allows TTLs.
	{onserver.MinorOfTTLs, needsVersion("a bucket with transactions", "2.12"),
		func(s jetstream.StreamConfig) bool { return s.AllowAtomicPublish }},
	{onserver.MinorOfTTLs, needsVersion("a marker TTL", "2.11"),
		func(s jetstream.StreamConfig) bool { return s.SubjectDeleteMarkerTTL > 0 }},
	{minorOfMetadata, needsVersion("compression", "2.10"),
		func(s jetstream.StreamConfig) bool { return s.Compression != jetstream.NoCompression }},
	{minorOfMetadata, needsVersion("metadata", "2.10"),
		func(s jetstream.StreamConfig) bool { return len(UserMetadata(s.Metadata)) > 0 }},
	{minorOfMetadata, needsVersion("a bucket with sources", "2.10"),
		func(s jetstream.StreamConfig) bool { return len(s.Sources) > 0 }},
}

// CheckVersion returns an error if the server would ignore a setting that wanted adds to current.
func (s *Server) CheckVersion(ctx context.Context, current, wanted jetstream.StreamConfig) error {
	for _, setting := range newerSettings {
		if setting.isSet(wanted) && !setting.isSet(current) && s.predates(ctx, setting.minor) {
			return setting.err
		}
	}
	return nil
}

// predates reports whether JetStream is known to run on a version before 2.minor. Only if it may run
// on another server than that of the connection, this takes a request.
func (s *Server) predates(ctx context.Context, minor int) bool {
	if s.runsJetStream() {
		return onserver.IsBefore(s.conn, minor)
	}
	if minor != onserver.MinorOfTTLs { // the first version with an API level
		return false
	}
	account, err := s.js.AccountInfo(ctx)
	return err == nil && account.API.Level == 0 // the next request reports an error
}

// LimitsOfNew is Limits for a bucket that the server is about to create.
func (s *Server) LimitsOfNew(ctx context.Context, cfg kv.Config) Limits {
	limits := s.Limits(cfg)
	if limits.TTL && s.predates(ctx, onserver.MinorOfTTLs) {
		limits.TTL = false
		limits.isOldServer = true
	}
	return limits
}

// checkObeysTTL returns an error if the server would store the TTL of a write, and ignore it. A newer
// server rejects a TTL that its stream does not allow.
func (b *Remote) checkObeysTTL(w Write) error {
	hasTTL := w.HasTTL && w.TTL > 0 || w.Headers[onserver.TTLHeader] != nil
	if !hasTTL || !b.isOldServer {
		return nil
	}
	if mirror := b.StreamConfig().Mirror; mirror != nil && mirror.External != nil {
		return nil // the write goes to the origin, whose server can be newer
	}
	return fmt.Errorf("%s %q in bucket %q: %w", w.Method, w.Key, b.Name(), errServerLacksTTLs)
}
