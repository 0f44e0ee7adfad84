package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/internal/database/compare"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/store"
)

// Undo restores the state that key had before its newest revision, which must be the given one,
// and returns the new revision. A second Undo therefore undoes the first. [Change.Revert] describes
// what is restored: the value, the headers and the deadline. If the key had no value, Undo deletes
// it. If the earlier value has expired, Undo deletes the key or fails, and restores no older value.
//
// If the key has a later revision, the error matches [ErrRevisionMismatch]. If the earlier state is
// unknown, as with History 1, after a Purge or after Erase, the error matches [ErrHistoryTrimmed].
// On a cluster, a value with [KeyTTL] removes the earlier state too.
//
// To go back further, or to restore several keys, see [Bucket.Revert] and [Bucket.RevertAll].
func (b *Bucket) Undo(ctx context.Context, key string, revision uint64) (uint64, error) {
	return b.UndoWith(ctx, key, revision)
}

// UndoWith is [Bucket.Undo] with options for the new revision: see [Change.Revert].
func (b *Bucket) UndoWith(ctx context.Context, key string, revision uint64, opts ...PutOption) (uint64, error) {
	return b.Transact(ctx, func(tx *Tx) error { return tx.UndoWith(key, revision, opts...) })
}

// Undo is [Bucket.Undo].
func (tx *Tx) Undo(key string, revision uint64) error { return tx.UndoWith(key, revision) }

// UndoWith is [Bucket.UndoWith].
func (tx *Tx) UndoWith(key string, revision uint64, opts ...PutOption) error {
	const op = "undo"
	newest, err := tx.Newest(key)
	if err != nil {
		return err
	}
	if !rule.IfNewest.Holds(revision, rule.Revision{Number: newest.Revision}) {
		return &RevisionError{
			Op: op, Bucket: tx.b.name, Key: key, Wanted: revision, Newest: newest.Revision, Err: ErrRevisionMismatch,
		}
	}
	c := Change{Now: newest}
	c.Before, err = tx.GetAt(key, revision-1)
	switch {
	case err == nil:
		c.Deadline = timeAt(tx.b.engine.Deadline(tx.engine.At(key, revision-1)))
	case errors.Is(err, ErrKeyNotFound):
	case errors.Is(err, ErrHistoryTrimmed) && tx.b.engine.BeginsAt(key, revision): // only other keys were trimmed
	default:
		if e, ok := errors.AsType[*RevisionError](err); ok {
			e.Op = op
		}
		return err
	}
	return tx.Write(c.Revert(opts...))
}

// A Change is a key whose state differs from an earlier one. See [Bucket.ChangesSince] and
// [Bucket.ChangesFrom]. It can be stored as JSON or gob, and reverted later.
type Change struct {
	// Before is the state at the earlier revision, and Now the newest state. If the key had no value,
	// the Operation is not [Put]. If it had no revision either, Revision is 0.
	Before, Now Entry

	// Deadline is when Before expires by a TTL of its own, in UTC, or zero if it has none. Unlike
	// Before.Expires, it ignores the bucket's TTL. A value that a NATS server exempts from that TTL
	// has a deadline in the year 2262.
	Deadline time.Time `json:",omitzero"`
}

// deadlineAt is the inverse of timeAt. It maps a time outside the engine's range to the nearest
// deadline, so that a value neither becomes permanent nor expires at once by an overflow.
func deadlineAt(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	const earliest = 1                                  // 0 is no deadline
	return max(earliest, int64(t.Sub(time.Unix(0, 0)))) // Sub saturates
}

// Revert returns the operation that restores the earlier state. If the key had no value, it deletes
// the key. The operation is rejected with [ErrRevisionMismatch] if the key has changed since, or
// was shredded.
//
// It restores the value, the headers, and the deadline of the value's own TTL, so a restored token
// expires when it would have. The bucket's TTL counts from the new revision. [KeyTTL] replaces the
// deadline, and [Headers] the headers, for example to name the author of the new revision.
func (c *Change) Revert(opts ...PutOption) Op {
	op := DeleteOp(c.Now.Key, LastRevision(c.Now.Revision))
	if c.Before.Operation == Put {
		op = UpdateOp(c.Now.Key, c.Before.Value, c.Now.Revision, Headers(header.Copy(c.Before.Headers)))
		op.deadline = deadlineAt(c.Deadline)
	}
	if c.Before.Operation == Put && c.Now.Revision == 0 { // a shred since then has changed no revision
		op.restores = deadlineAt(c.Before.Created)
	}
	op.anyKey = true // the key exists
	op.set(opts)
	return op
}

// ChangesSince returns the keys matching pattern whose state differs from their state at a revision
// of the bucket, in ascending order. [Bucket.RevisionAt] returns the revision of a time. The options
// are those of [Bucket.Entries], except MetaOnly. All returned values are in memory at once; use
// [Limit] and [After] to read them in pages.
//
// Changes can be reverted one by one or together:
//
//	changes, err := b.ChangesSince(ctx, "colors.>", revision)
//	...
//	for _, c := range changes {
//		fmt.Printf("%s: %s becomes %s\n", c.Now.Key, c.Now.Value, c.Before.Value)
//		ops = append(ops, c.Revert())
//	}
//	_, err = b.Apply(ctx, ops...)
//
// If the history of a key does not reach back that far, the error is a [*TrimmedError] that lists
// all such keys, and the changes of the other keys are returned with it. The same error reports
// values that were evicted, or lost because a later revision of their key has expired. Values that
// have reached their own deadline, and keys that were erased, are not reported. If the bucket has not
// reached the revision, the error matches [ErrFutureRevision].
func (b *Bucket) ChangesSince(ctx context.Context, pattern string, revision uint64, opts ...ListOption) ([]Change, error) {
	const op = "list changes"
	l := &listing{b: b.inner(), changes: true}
	if err := l.begin(ctx, op, pattern, opts, revision); err != nil {
		return nil, err
	}
	defer l.view.Close()
	if l.metaOnly {
		return nil, &OptionError{Op: op, Option: "MetaOnly", Reason: "omits the values that a change needs"}
	}
	if revision > l.view.Revision() {
		return nil, b.inner().pastError(op, "", l.view, revision, ErrFutureRevision)
	}
	past := l.view.Past(revision)
	trimmed := &TrimmedError{Op: op, Bucket: b.name, Revision: revision, Gone: past.MayOmit(l.keys.Pattern, l.prefix)}
	trimmed.isOfKey = l.keys.Pattern.Exact
	var changes []Change
	for now := range past.Changed(&l.keys) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		before, known := past.Before(now)
		if !known {
			b.inner().addTrimmed(trimmed, now.Key)
			continue
		}
		c, changed, err := b.inner().change(before, now)
		if err != nil {
			return nil, err
		}
		if !changed {
			continue
		}
		changes = append(changes, c)
		if len(changes) == l.limit {
			break
		}
	}
	if err := cmp.Or(ctx.Err(), b.inner().viewErr(l.view)); err != nil {
		return nil, err
	}
	if trimmed.Gone || len(trimmed.Keys) > 0 {
		return changes, trimmed
	}
	return changes, nil
}

// addTrimmed adds a key to an error.
func (b *innerBucket) addTrimmed(e *TrimmedError, key string) {
	if n := len(e.Keys); n < maxNamedKeys {
		e.reaches[n] = b.reachOf(key, e.Revision)
	}
	e.Keys = append(e.Keys, key)
	if e.reason == "" {
		e.reason = b.whyUnknown(key, e.Revision)
	}
}

// change compares two versions of a key. The older one can be nil.
func (b *innerBucket) change(before, now *engine.Version) (c Change, changed bool, err error) {
	hadValue := before != nil && before.Op == store.Put
	if !hadValue && now.Op != store.Put {
		return Change{}, false, nil
	}
	if _, err := b.read(&c.Now, now, false); err != nil {
		return Change{}, false, err
	}
	if before == nil {
		c.Before = b.absent(now.Key)
		return c, true, nil
	}
	if _, err := b.read(&c.Before, before, false); err != nil {
		return Change{}, false, err
	}
	c.Deadline = timeAt(b.engine.Deadline(before))
	return c, !c.isSame(b.engine.Deadline(now)), nil
}

// isSame reports whether both states are equal, given the deadline of c.Now.
func (c *Change) isSame(deadline int64) bool {
	return c.Now.Operation == c.Before.Operation &&
		timeAt(deadline).Equal(c.Deadline) &&
		bytes.Equal(c.Now.Value, c.Before.Value) &&
		maps.EqualFunc(c.Now.Headers, c.Before.Headers, slices.Equal)
}

// RevertAll restores all keys that match pattern to their state at a revision of the bucket, and
// returns what it has changed. It writes new revisions, so a second RevertAll can undo it.
// [Change.Revert] describes what is restored, and the options.
//
//	yesterday, err := b.RevisionAt(ctx, time.Now().Add(-24*time.Hour))
//	...
//	changes, err := b.RevertAll(ctx, ">", yesterday)
//
// RevertAll is atomic. It changes nothing if the earlier state of a key is unknown
// ([ErrHistoryTrimmed]), or if a concurrent write changes one of the keys ([ErrRevisionMismatch]).
// In the latter case it can be retried. To preview the changes or to skip keys, use
// [Bucket.ChangesSince]. With [Config.Evict], its writes can evict other keys, as any write can.
// On a cluster, the limits of [Bucket.Apply] bound the number of changed keys.
//
// Revision 0, which [Bucket.RevisionAt] returns for a time before the first write, is rejected with
// [ErrInvalidOption], because every key would be deleted.
//
// RevertAll also undoes the good writes since the revision. To keep those, use package kvundo.
func (b *Bucket) RevertAll(ctx context.Context, pattern string, revision uint64, opts ...PutOption) ([]Change, error) {
	if revision == 0 {
		return nil, &OptionError{Op: "revert", Option: "the revision", Reason: "is 0: the bucket was empty then, so every key would be deleted"}
	}
	if err := b.inner().catchUp(ctx); err != nil {
		return nil, err
	}
	changes, err := b.ChangesSince(ctx, pattern, revision)
	if err != nil {
		return nil, err
	}
	ops := make([]Op, len(changes))
	for i := range changes {
		ops[i] = changes[i].Revert(opts...)
	}
	if _, err := b.Apply(ctx, ops...); err != nil {
		return nil, err
	}
	return changes, nil
}

// ChangesFrom is [Bucket.ChangesSince] with the earlier state taken from another bucket, usually
// that of a backup which kvbackup.Open has opened. It needs no history, and the buckets can be in
// different places. It compares values, headers and deadlines, but never revisions. The Before of
// each change is an entry of old.
//
// ChangesFrom reads a snapshot of each bucket, and keeps only the changed values in memory. The
// options are those of [Bucket.Entries], except MetaOnly.
//
// A key whose value in old has expired is not a change, even if it has a value now: reverting it
// would delete a lease that was renewed. If old cannot tell whether a key has expired, ChangesFrom
// omits the key if its present value expires, and lists it otherwise. That applies to two kinds of
// keys:
//
//   - Keys with a purge marker that has no headers and lives as long as a limit marker, because
//     both look the same: see [Config.LimitMarkerTTL]. Any other marker shows a deletion.
//   - Keys of which old has no revision, if old has a TTL or revisions with a deadline, or if a
//     key has expired in old since it was opened. Such a key may be new, or its value may have
//     expired and left no trace. This case does not arise if old comes from [OpenReadOnly] without
//     [Live]: such a bucket knows which values in its files have expired, so every other key that
//     it lacks is new.
//
// A writer or a server removes expired values. If that has happened before old was opened, and has
// left no marker, their keys look new. So do not open a backup for writing.
//
// A value in old that b has shredded since counts as never written. A key that b has purged since is
// a change like a deleted one, so reverting it restores the purged value.
//
// A shred in another database can have hidden a key in old. That is so if old has a mark of the key that
// b lacks, or if b has a mark that it has not made itself. ChangesFrom deletes no key for such a mark. It
// returns the other changes with a [*TrimmedError] that names the keys.
//
// If old is a partial replica, ChangesFrom omits the keys that the replica does not follow.
func (b *Bucket) ChangesFrom(ctx context.Context, pattern string, old *Bucket, opts ...ListOption) ([]Change, error) {
	var hidden []string
	changes, err := b.inner().changesFrom(ctx, pattern, old, func(key string, reason compare.Reason) {
		if reason == compare.Hidden {
			hidden = append(hidden, strings.Clone(key))
		}
	}, opts)
	if err != nil || len(hidden) == 0 {
		return changes, err
	}
	slices.Sort(hidden)
	return changes, &TrimmedError{Op: "list changes", Bucket: b.Name(), Keys: hidden, isHidden: true}
}

// changesFrom also reports each key whose state in old it does not compare.
func (b *innerBucket) changesFrom(
	ctx context.Context, pattern string, old *Bucket, report func(key string, _ compare.Reason), opts []ListOption,
) ([]Change, error) {
	const op = "list changes"
	if old == nil {
		return nil, &OptionError{Op: op, Option: "old", Reason: "is nil"}
	}
	if b.hasKeysLike(pattern) || old.inner().hasKeysLike(pattern) { // the pattern may name a key of only one
		opts = append(slices.Clip(opts), AnyKey())
	}
	now, err := b.list(ctx, op, pattern, opts, present)
	if err != nil {
		return nil, err
	}
	defer now.view.Close()
	if now.metaOnly {
		return nil, &OptionError{Op: op, Option: "MetaOnly", Reason: "omits the values that a change needs"}
	}
	before, err := old.inner().list(ctx, op, pattern, opts, present)
	if err != nil {
		return nil, err
	}
	defer before.view.Close()
	known, err := old.inner().knownKeys(op)
	if err != nil {
		return nil, err
	}
	c := &compare.Comparison{
		Before: before.compared(), Now: now.compared(),
		Known: known, Absences: old.local.Absences(before.view), Shredded: b.shreddedIn(old),
		OnShredded: func(key string) { report(key, compare.Shredded) },
	}
	isHidden := b.hiddenIn(old, before.view.Revision())
	var changes []Change
	for p := range c.Pairs(ctx) {
		change, changed, err := b.changeFrom(old, p)
		if err != nil {
			return nil, err
		}
		if !changed {
			continue
		}
		if change.Before.Operation != Put && !p.Shredded && c.IsRenewed(p.Key, !change.Now.Expires.IsZero()) {
			report(p.Key, compare.Renewed)
			continue
		}
		if isHidden(p) {
			report(p.Key, compare.Hidden)
			continue
		}
		changes = append(changes, change)
		if len(changes) == now.limit {
			break
		}
	}
	for _, l := range []*listing{now, before} { // one that was cut short looks like missing keys
		if err := l.end(ctx); err != nil {
			return nil, err
		}
	}
	return changes, nil
}

func (l *listing) compared() compare.Listing {
	return compare.Listing{View: l.view, Keys: &l.keys, OnePass: l.b.db.onePass}
}

// changeFrom is change for a key whose earlier state is in another bucket.
func (b *innerBucket) changeFrom(old *Bucket, p compare.Pair) (c Change, changed bool, err error) {
	deadline, err := old.inner().readState(&c.Before, p.Key, p.Before)
	if err != nil {
		return Change{}, false, err
	}
	c.Deadline = timeAt(deadline)
	deadline, err = b.readState(&c.Now, p.Key, p.Now)
	return c, !c.isSame(deadline), err
}

// readState fills in the entry for the state of a key, and returns its own deadline.
func (b *innerBucket) readState(e *Entry, key string, s compare.State) (deadline int64, err error) {
	switch {
	case s.Version == nil:
		*e = b.absent(key)
		return 0, nil
	case s.Value != nil:
		b.fill(e, s.Version, s.Value)
	default:
		_, err = b.read(e, s.Version, false)
	}
	return b.engine.Deadline(s.Version), err
}
