package rollback

import (
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// BatchSize is the number of keys per commit, if a rollback in a directory cannot be one commit.
const BatchSize = 1000

// An Outcome is the result of [Apply].
type Outcome struct {
	Done      int         // the number of reverted keys, which is valid even with an error
	Reverted  []kv.Change // their changes, as they were written
	Written   []string    // the keys that are left alone because they were written since the plan
	InBatches bool        // concurrent writes have prevented a single commit
	Doubts                // of the keys that were merged again
}

// Apply writes the changes of a rollback with an end, and takes over their slice. If writes is not
// nil and merges, the keys that were written since the plan are merged again. Otherwise they are
// skipped.
//
// In a directory, an attempt at one commit takes time in proportion to the number of keys. With
// 50,000 keys and 100 writes a second, each attempt meets a newer write. So after a few attempts,
// Apply continues in batches.
func Apply(ctx context.Context, b backend.Bucket, changes []kv.Change, stamp *backend.Stamp, writes *Selection) (o Outcome, err error) {
	err = o.revert(ctx, b, changes, stamp)
	if err != nil {
		return o, err
	}
	isWritten := setOf(o.Written)
	var stale []kv.Change
	o.Reverted = slices.DeleteFunc(changes, func(c kv.Change) bool {
		if isWritten[c.Now.Key] {
			stale = append(stale, c)
		}
		return isWritten[c.Now.Key]
	})
	if writes == nil || !writes.Merges {
		return o, nil
	}
	o.Written = nil
	err = writes.mergeAgain(ctx, b, stale, stamp, &o)
	return o, err
}

// revert writes the changes whose keys are unchanged, and sets o.Done, o.Written and o.InBatches.
func (o *Outcome) revert(ctx context.Context, b backend.Bucket, changes []kv.Change, stamp *backend.Stamp) (err error) {
	const maxAttempts = 3
	if _, isRemote := b.(*backend.Remote); isRemote {
		o.Done, o.Written, err = RevertUnlessWritten(ctx, b, changes, stamp)
		return err
	}
	changes, err = o.commit(ctx, b, changes, stamp, maxAttempts)
	if err != nil {
		return err
	}
	o.InBatches = len(changes) > BatchSize
	for batch := range slices.Chunk(changes, BatchSize) {
		done, written, err := RevertUnlessWritten(ctx, b, batch, stamp)
		o.Done += done
		o.Written = append(o.Written, written...)
		if err != nil {
			return err
		}
	}
	return nil
}

// RevertUnlessWritten reverts changes, but skips the keys that were written since they were
// planned, and returns those keys in written. done is the number of reverted keys, and is valid
// even with an error. In a directory it insists on one commit, so a plan of any size needs [Apply]
// instead.
//
// b.RevertChanges alone fails if any key has changed since the plan, so a rollback of a busy bucket
// might never succeed. But a write after the plan is also after the end, so the plan would have
// spared its key, and skipping the key is correct.
func RevertUnlessWritten(ctx context.Context, b backend.Bucket, changes []kv.Change, stamp *backend.Stamp) (done int, written []string, err error) {
	if _, isRemote := b.(*backend.Remote); isRemote {
		return revertSingly(ctx, b, changes, stamp)
	}
	var o Outcome
	_, err = o.commit(ctx, b, changes, stamp, len(changes)) // each failed attempt drops a change
	return o.Done, o.Written, err
}

// commit tries to revert changes in a directory as one atomic batch. It returns those that remain
// to be written after some attempts.
//
// Suppose that the plan has a at revision 9 and b at 7, and a client writes b at 14 during the
// preview. The batch is rejected and writes nothing. commit reads the newest revision of each key,
// adds b to o.Written, and retries with a alone.
func (o *Outcome) commit(ctx context.Context, b backend.Bucket, changes []kv.Change, stamp *backend.Stamp, attempts int) (rest []kv.Change, err error) {
	for ; attempts > 0 && len(changes) > 0; attempts-- {
		o.Done, err = b.RevertChanges(ctx, changes, stamp)
		if !errors.Is(err, kv.ErrRevisionMismatch) {
			return nil, err
		}
		// The error names only one key. Check all keys now, to avoid a retry for each conflict.
		valid, stale, readErr := withoutWritten(ctx, b, changes)
		if readErr != nil || len(stale) == 0 {
			return nil, errors.Join(err, readErr)
		}
		changes = valid
		o.Written = append(o.Written, stale...)
	}
	return changes, nil
}

// withoutWritten returns the changes whose keys still have the revision that the plan has seen, and
// the keys of the other changes.
func withoutWritten(ctx context.Context, b backend.Bucket, changes []kv.Change) (valid []kv.Change, written []string, err error) {
	for _, c := range changes {
		newest, err := b.GetOrMarker(ctx, c.Now.Key)
		switch {
		case err != nil && !errors.Is(err, kv.ErrKeyNotFound):
			return nil, nil, err
		case newest.Revision == c.Now.Revision:
			valid = append(valid, c)
		default:
			written = append(written, c.Now.Key)
		}
	}
	return valid, written, nil
}

// revertSingly is RevertUnlessWritten on a server. It sends each change as a conditional write of
// its own, so each conflict is attributed to its key.
//
// Retrying the whole batch would be wrong. On a server b.RevertChanges is not atomic: it writes key
// by key, like any NATS client. If it reverted a and then failed at b, both keys would have new
// revisions, and a would be reported as written by another client.
func revertSingly(ctx context.Context, b backend.Bucket, changes []kv.Change, stamp *backend.Stamp) (done int, written []string, err error) {
	const inFlight = 128 // limit of concurrent requests
	var mu sync.Mutex    // guards done and written

	// The first error stops further requests. Requests in flight use ctx instead of failed, so they
	// complete and are counted.
	calls, failed := errgroup.WithContext(context.Background())
	calls.SetLimit(inFlight)
	for one := range slices.Chunk(changes, 1) {
		if failed.Err() != nil {
			break
		}
		calls.Go(func() error {
			n, err := b.RevertChanges(ctx, one, stamp)
			mu.Lock()
			defer mu.Unlock()
			done += n
			if errors.Is(err, kv.ErrRevisionMismatch) {
				written = append(written, one[0].Now.Key)
				return nil
			}
			return err
		})
	}
	err = calls.Wait()
	return done, written, err
}
