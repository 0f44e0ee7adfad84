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

// RevertUnlessWritten is b.RevertChanges for a rollback with an end. A key that was written since
// the plan is after that end too, so it is skipped and returned. The count is valid with an error.
func RevertUnlessWritten(ctx context.Context, b backend.Bucket, changes []kv.Change, stamp *backend.Stamp) (done int, written []string, err error) {
	if _, isRemote := b.(*backend.Remote); isRemote {
		return revertSingly(ctx, b, changes, stamp)
	}
	for len(changes) > 0 {
		done, err = b.RevertChanges(ctx, changes, stamp)
		if !errors.Is(err, kv.ErrRevisionMismatch) {
			return done, written, err
		}
		// The error names one key. Finding all of them spares a batch for each.
		valid, stale, readErr := withoutWritten(ctx, b, changes)
		if readErr != nil || len(stale) == 0 {
			return 0, written, errors.Join(err, readErr)
		}
		changes = valid
		written = append(written, stale...)
	}
	return 0, written, nil
}

// withoutWritten returns the changes that are still current, and the keys of the others.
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

// revertSingly is RevertUnlessWritten on a server. A batch is not atomic there, so a failed one
// cannot be repeated: its own writes would look like those of others.
func revertSingly(ctx context.Context, b backend.Bucket, changes []kv.Change, stamp *backend.Stamp) (done int, written []string, err error) {
	const inFlight = 128 // limit of concurrent requests
	var mu sync.Mutex    // guards done and written

	calls, failed := errgroup.WithContext(context.Background()) // requests in flight complete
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
