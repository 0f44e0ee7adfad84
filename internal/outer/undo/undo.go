// Package undo has the types through which the kv command gets more from package kvundo than its API.
package undo

import (
	"context"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/crypt"
)

// Purged is the kvundo.Reason for a key that the bucket has purged since its value in the backup.
const Purged = "purged"

// Options extend kvundo.Options.
type Options struct {
	// Prefix selects keys, together with the pattern.
	Prefix string

	// Reached is a revision that the origin of a replica had before it was copied. The replica does
	// not know the last revisions if they are gone.
	Reached uint64
	// OnServer means that the changes will be written to a NATS server, and IsPlain that its bucket
	// follows only the rules of NATS clients.
	OnServer, IsPlain bool
	// EffectiveTTL returns the TTL that the target applies in place of a requested one. It can be nil.
	EffectiveTTL func(time.Duration) time.Duration

	// IsCopy, unless it is nil, reports whether a revision is known to have restored an earlier value. A
	// revision shows that itself only if it has copied a header.
	IsCopy func(revision uint64, created int64) bool

	// Keys decrypt the repository.
	Keys crypt.Keys
	// ReadPoint, unless it is nil, calls read with the bucket in the last point up to a time.
	ReadPoint func(at time.Time, read func(*kv.Bucket) error) error

	// Changes, unless it is nil, has the two states of the keys whose fields are
	// restored. They can come from any backup, even one with other revisions.
	Changes *[]kv.Change
	// OnObject, unless it is nil, gets each JSON object that a rollback of fields compares, and the
	// object from which it takes the fields.
	OnObject func(now, source []byte)
}

// Findings extend kvundo.Plan.
type Findings struct {
	// Writers counts the keys to which the range has written each header, by name and value. It is
	// empty if the options select writers.
	Writers map[[2]string]int
	// Earlier and Later are the writes of the selected writers that the range has just missed.
	Earlier, Later Overhang
	// Purged has the keys whose value in the repository was purged since, whether or not they are spared.
	Purged []string
}

// An Overhang is the part of a job's run that lies before or after the range, and is not undone.
type Overhang struct {
	Writes   int
	Revision uint64    // the beginning or the end of a range that includes them
	Time     time.Time // of the outermost write
}

// A Target takes the writes of a rollback. Its methods are called concurrently.
type Target interface {
	Config() kv.Config
	// Newest returns the newest revision of a key, which can be a marker and need not have its value.
	Newest(ctx context.Context, key string) (kv.Entry, error)
	History(ctx context.Context, key string) ([]kv.Entry, error)
	// OwnDeadline returns when the newest entry of a history expires by a TTL of its own, or zero.
	OwnDeadline(e kv.Entry) time.Time
	// Revert reverts changes atomically. If a key has changed again, the error matches
	// kv.ErrRevisionMismatch. If there are too many for one commit, it matches errors.ErrUnsupported.
	Revert(ctx context.Context, changes []kv.Change) error
}
