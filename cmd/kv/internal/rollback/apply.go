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

// RevertUnlessWritten applies the changes of a rollback with an end. It skips the keys that were
// written since the plan was made, and returns them in written. done is the number of reverted
// keys, and is valid even with an error.
//
// b.RevertChanges alone fails if any key has changed since the plan, so a rollback of a busy bucket
// might never succeed. But a write after the plan is also after the end, so the plan would have
// spared its key, and skipping the key is correct.
//
// In a directory, the changes are one atomic batch. Suppose that the plan has a at revision 9 and b
// at 7, and a client writes b at 14 during the preview. The batch is rejected and writes nothing.
// RevertUnlessWritten reads the newest revision of each key, drops b, and retries with a alone.
// Each retry has fewer changes, so the loop terminates. On a server, see revertSingly.
func RevertUnlessWritten(ctx context.Context, b backend.Bucket, changes []kv.Change, stamp *backend.Stamp) (done int, written []string, err error) {
	if _, isRemote := b.(*backend.Remote); isRemote {
		return revertSingly(ctx, b, changes, stamp)
	}
	for len(changes) > 0 {
		done, err = b.RevertChanges(ctx, changes, stamp)
		if !errors.Is(err, kv.ErrRevisionMismatch) {
			return done, written, err
		}
		// The error names only one key. Check all keys now, to avoid a retry for each conflict.
		valid, stale, readErr := withoutWritten(ctx, b, changes)
		if readErr != nil || len(stale) == 0 {
			return 0, written, errors.Join(err, readErr)
		}
		changes = valid
		written = append(written, stale...)
	}
	return 0, written, nil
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
