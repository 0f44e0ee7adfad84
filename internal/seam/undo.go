package seam

import (
	"context"
	"time"
)

// Undo gives the kv command the parts of package kvundo that programs do not need. That package
// sets it when it is initialized.
var Undo Undoer

// An Undoer plans and applies rollbacks. In its methods, bucket is a *kv.Bucket, options is a
// kvundo.Options, plan is a *kvundo.Plan, and verdicts is a []kvundo.Verdict.
type Undoer interface {
	// NewPlan is kvundo.NewPlan, but leaves the checks of the range and of the repository's path to
	// the caller. It also returns a verdict for each merged key that has nothing left to undo.
	NewPlan(ctx context.Context, bucket, options any, more UndoOptions) (plan any, _ UndoFindings, _ error)

	// Narrow returns a verdict for each of some keys that was, or may have been, written within the
	// range: WrittenLater or UnknownWrites. The keys have all been written after the range.
	Narrow(ctx context.Context, bucket, options any, more UndoOptions, keys []string) (verdicts any, _ UndoFindings, _ error)

	// ApplyTo is Plan.Apply for the origin of the bucket on which the plan was made, and ignores
	// Options.Partial. target is an [UndoTarget]. A plan that only has Keys merges nothing. inBatches
	// means that concurrent writes have prevented a single commit.
	ApplyTo(ctx context.Context, plan, target any) (verdicts any, inBatches bool, _ error)

	// CheckField returns why a string is no element of Options.Fields, or nil.
	CheckField(field string) error
	// ChangedFields returns the paths of the fields that differ between two JSON objects.
	ChangedFields(a, b []byte) []string
}

// UndoOptions extend kvundo.Options.
type UndoOptions struct {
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

	// ReadPoint, unless it is nil, calls read with the *kv.Bucket in the last point up to a time.
	ReadPoint func(at time.Time, read func(bucket any) error) error

	// Changes, unless it is nil, is a []kv.Change with the two states of the keys whose fields are
	// restored. They can come from any backup, even one with other revisions.
	Changes any
	// OnObject, unless it is nil, gets each JSON object that a rollback of fields compares, and the
	// object from which it takes the fields.
	OnObject func(now, source []byte)
}

// UndoFindings extend kvundo.Plan.
type UndoFindings struct {
	// Writers counts the keys to which the range has written each header, by name and value. It is
	// empty if the options select writers.
	Writers map[[2]string]int
	// Earlier and Later are the writes of the selected writers that the range has just missed.
	Earlier, Later Overhang
}

// An Overhang is the part of a job's run that lies before or after the range, and is not undone.
type Overhang struct {
	Writes   int
	Revision uint64    // the beginning or the end of a range that includes them
	Time     time.Time // of the outermost write
}

// An UndoTarget takes the writes of a rollback. Its type parameters are those types of package kv.
// Its methods are called concurrently.
type UndoTarget[Config, Entry, Change any] interface {
	Config() Config
	// Newest returns the newest revision of a key, which can be a marker and need not have its value.
	Newest(ctx context.Context, key string) (Entry, error)
	History(ctx context.Context, key string) ([]Entry, error)
	// Revert reverts changes atomically. If a key has changed again, the error matches
	// kv.ErrRevisionMismatch. If there are too many for one commit, it matches errors.ErrUnsupported.
	Revert(ctx context.Context, changes []Change) error
}
