package kv

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/store"
)

// GetRevision returns the value that key had at a revision. The key may have changed or been
// deleted since.
//
// The error matches [ErrKeyNotFound] and is a [*RevisionError] if the revision is a marker, belongs
// to another key, is not kept any more, or was not written yet. Revision 0 is an
// [ErrInvalidOption]. (In NATS it means the newest.)
func (b *Bucket) GetRevision(ctx context.Context, key string, revision uint64) (e Entry, err error) {
	const op = "get revision"
	if revision == 0 {
		return Entry{}, b.keyFirst(op, key, &OptionError{Op: op, Option: "the revision", Reason: "is 0, the first revision is 1"})
	}
	if err := b.ready(ctx); err != nil {
		return Entry{}, b.keyFirst(op, key, err)
	}
	for {
		v, newer, newest := b.engine.Revision(key, revision)
		if v == nil || v.Op != store.Put {
			err := &RevisionError{Op: op, Bucket: b.name, Key: key, Wanted: revision, Newest: newest, Err: ErrKeyNotFound}
			return Entry{}, b.keyFirst(op, key, cmp.Or(b.engine.Err(), error(err)))
		}
		if ok, err := b.read(&e, v, false); err != nil {
			return Entry{}, err
		} else if ok {
			e.Delta = uint64(newer)
			return e, nil
		}
	}
}

// History returns the kept revisions of key, markers included, oldest first. If the key has none,
// the error matches [ErrKeyNotFound].
//
// With History 3, after
//
//	1 put k   2 put k   3 delete k   4 put k
//
// it returns {2 PUT, 3 DELETE, 4 PUT}, with deltas 2, 1 and 0.
func (b *Bucket) History(ctx context.Context, key string) ([]Entry, error) {
	const op = "history"
	if err := b.ready(ctx); err != nil {
		return nil, b.keyFirst(op, key, err)
	}
	for {
		versions := b.engine.History(key)
		if len(versions) == 0 {
			return nil, b.notFound(op, key)
		}
		if entries, ok, err := b.entries(versions); ok || err != nil {
			return entries, err
		}
	}
}

// entries returns the entries of versions of one key. It is not ok if one was trimmed in the
// meantime.
func (b *Bucket) entries(versions []*mvcc.Version) (entries []Entry, ok bool, err error) {
	entries = make([]Entry, len(versions))
	for i, v := range versions {
		if ok, err := b.read(&entries[i], v, false); !ok {
			return nil, false, err
		}
		entries[i].Delta = uint64(len(versions) - 1 - i)
	}
	return entries, true, nil
}

// PurgeDeletes removes the history of deleted keys. For each key whose newest revision is a marker,
// it removes the older revisions. If the marker is older than markerAge, it removes the marker too,
// and the key is gone. Other keys keep their history, markers included.
//
// PurgeDeletes takes no revision, and watchers see nothing. In a directory it records the removal
// on disk, which can fail with [ErrNotWritten] or [ErrReadOnly].
//
// With History 5, and markers that are a minute old:
//
//	1 put a   2 put a   3 delete a            leaves {3 DELETE} with an hour, and nothing with a second
//	4 put b   5 delete b   6 put b            leaves all three
//
// In NATS the default is half an hour. With 0 every marker goes. Connected watchers learn of each deletion all the same.
// A program that comes back from further back than a removed marker gets [ErrPositionLost], and starts over.
//
// Concurrent writes are never lost. (A NATS server can lose them.) If ctx ends, the remaining keys
// are unchanged.
func (b *Bucket) PurgeDeletes(ctx context.Context, markerAge time.Duration) error {
	if err := checkContext(ctx); err != nil {
		return err
	}
	before := int64(math.MaxInt64)
	if markerAge > 0 {
		before = time.Now().Add(-markerAge).UnixNano()
	}
	return b.engine.PurgeDeletes(ctx, before)
}

// Compact reclaims the disk space of revisions that are not kept any more, as far as [CompactAt] says
// that it is worth the writing. It returns when that is done. The database compacts in the background
// all the time, so Compact is for programs that are about to close it. In memory it does nothing.
func (b *Bucket) Compact(ctx context.Context) error {
	if err := cmp.Or(checkContext(ctx), b.engine.Err(), b.db.readOnly()); err != nil {
		return err
	}
	err := b.engine.Compact(ctx)
	if errors.Is(err, store.ErrNotFound) {
		err = b.deleted()
	}
	return err
}

// Erase removes the revisions up to last of all keys that match pattern, and returns how many it
// removed. It leaves no marker and takes no revision, so it is meant for data that has to disappear. Watchers learn
// that a key is [Event.Gone]. Newer revisions are unchanged. [Bucket.Purge] is the usual way to remove a
// key with its history.
//
// With History 5, after
//
//	1 put a   2 put a   3 put b   4 delete a
//
// Erase(ctx, "a", 2) leaves {4 DELETE} and {3 PUT}, and Erase(ctx, ">", 4) an empty bucket. The next
// revision is 5 in any case. If ctx ends or the disk is full, the remaining keys are unchanged.
func (b *Bucket) Erase(ctx context.Context, pattern string, last uint64) (n int, err error) {
	p, err := parsePattern("erase", pattern, b.engine.HasForeignKeys())
	if err := cmp.Or(err, checkContext(ctx)); err != nil {
		return 0, err
	}
	return b.engine.Erase(ctx, p, last)
}
