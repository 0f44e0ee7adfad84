package kv

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/store"
)

// GetAt returns the value that key had at a revision of the bucket, which need not be one of the key:
// that of the newest revision of the key up to there. Delta says how many newer ones are kept.
//
// With History 2, after
//
//	1 put a   2 put b   3 put a   4 put a   5 put c
//
// GetAt(ctx, "b", 3) returns revision 2, and GetAt(ctx, "a", 3) revision 3. The value of a at revision 2
// is unknown, since revision 1 is not kept: the error matches [ErrHistoryTrimmed]. If the key had no
// value, it matches [ErrKeyNotFound]. If the bucket has not reached the revision, it matches
// [ErrFutureRevision].
//
// What has expired stays gone: a revision that has expired by a TTL of its own counts as one that never
// was. [Bucket.RevisionAt] returns the revision of a time.
func (b *Bucket) GetAt(ctx context.Context, key string, revision uint64) (e Entry, err error) {
	view, err := b.view(ctx)
	if err != nil {
		return Entry{}, b.keyFirst("get", key, err)
	}
	defer view.Close()
	return b.getAt(view, key, revision, view.At(revision).Newest(key))
}

// getAt is GetAt in a view, given the version that the key had at the revision, or nil.
func (b *Bucket) getAt(view *mvcc.View, key string, revision uint64, v *mvcc.Version) (e Entry, err error) {
	const op = "get"
	switch {
	case revision > view.Revision():
		err = b.pastError(op, key, view, revision, ErrFutureRevision)
	case v == nil && !view.IsComplete(revision):
		err = b.pastError(op, key, view, revision, ErrHistoryTrimmed)
	case v == nil || v.Op != store.Put:
		err = &KeyError{Op: op, Bucket: b.name, Key: key, Err: ErrKeyNotFound, Reason: fmt.Sprintf("it had no value at revision %d", revision)}
	default:
		return b.older(v, false)
	}
	return Entry{}, b.keyFirst(op, key, cmp.Or(b.engine.Err(), err))
}

// older returns the entry of a version that a view sees, and that need not be the newest of its key.
func (b *Bucket) older(v *mvcc.Version, metaOnly bool) (e Entry, err error) {
	if _, err = b.read(&e, v, metaOnly); err == nil {
		newer, _ := b.engine.Newer(v)
		e.Delta = uint64(newer)
	}
	return e, err
}

// pastError returns the error for a state that a view does not have. The key can be empty.
func (b *Bucket) pastError(op, key string, view *mvcc.View, revision uint64, cause error) error {
	return &RevisionError{Op: op, Bucket: b.name, Key: key, Wanted: revision, Newest: view.Revision(), Err: cause}
}

// EntriesAt is [Bucket.Entries] for the state of the bucket at an earlier revision. [Bucket.GetAt]
// says which value a key had then.
//
// If the bucket does not keep all revisions up to that one, other keys may have had a value too. Then
// the last pair has an error that matches [ErrHistoryTrimmed]. All pairs before are right. With
// [Limit] only the last page has it.
func (b *Bucket) EntriesAt(ctx context.Context, pattern string, revision uint64, opts ...ListOption) iter.Seq2[Entry, error] {
	const op = "list entries"
	return func(yield func(Entry, error) bool) {
		l, err := b.list(ctx, op, pattern, opts, revision)
		if err != nil {
			yield(Entry{}, err)
			return
		}
		defer l.view.Close()
		if revision > l.view.Revision() {
			yield(Entry{}, b.pastError(op, "", l.view, revision, ErrFutureRevision))
			return
		}
		complete := l.view.IsComplete(revision)
		if l.past = true; l.entries(ctx, l.view.At(revision).List(&l.keys, !l.metaOnly), yield) && !complete {
			yield(Entry{}, b.pastError(op, "", l.view, revision, ErrHistoryTrimmed))
		}
	}
}

// RevisionAt returns the revision that the bucket had at a time, for [Bucket.GetAt] and
// [Bucket.EntriesAt]. Before the first write it is 0. If revisions of that time are not kept, it may be
// one of them that was written a little later, but before the next kept one.
func (b *Bucket) RevisionAt(ctx context.Context, t time.Time) (uint64, error) {
	view, err := b.view(ctx)
	if err != nil {
		return 0, err
	}
	defer view.Close()
	if b.isBefore(t) {
		return 0, b.engine.Err()
	}
	return view.RevisionAt(t), b.engine.Err()
}

// isBefore reports whether a time is certainly before the first write, also if that is not kept.
func (b *Bucket) isBefore(t time.Time) bool {
	if created := timeAt(b.created); b.copied || !t.Before(created) || created.After(time.Now()) { // the clock was ahead then
		return false
	}
	_, oldest, _, _ := b.engine.Counts()
	return oldest == nil || oldest.Created >= b.created // else an earlier release has imported it
}
