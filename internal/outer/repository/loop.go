package repository

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// stallLimit is how long an attempt may make no progress. It bounds how long a target that hangs
// pins the files of the database.
const stallLimit = time.Minute

var errStalled = fmt.Errorf("no progress for %v: a disk does not respond", stallLimit)

// Saved is the result of Save.
type Saved struct {
	Time    time.Time // of the point that holds the state; zero if the attempt has failed
	Checked time.Time // when the database had that state; later than Time if it is idle
	Bytes   int64     // of the new point; 0 if none was needed
	Warning error     // a failure that does not affect this point, or ErrReplaced

	// Retention is how long points stay. It exceeds Keep while a longer one of earlier Writers applies.
	Retention time.Duration
}

// Save durably adds a point with every write that returned before the call. If nothing has changed
// since the last Save, it writes a point only once per heartbeat.
//
// If the error matches ErrPartial, the point was saved without the changes of some buckets. If ctx
// is done first, the point may still appear.
func (w *Writer) Save(ctx context.Context) (Saved, error) {
	ctx, stop := w.watch(ctx)
	defer stop()
	result := make(chan Saved, 1)
	err := w.mu.Detach(ctx, func() error {
		saved, err := w.save(ctx)
		result <- saved
		return err
	})
	if err != nil && !errors.Is(err, ErrPartial) {
		return Saved{}, w.describe(ctx, err)
	}
	saved := <-result
	notice := w.notice.Swap(nil)
	if notice != nil {
		saved.Warning = errors.Join(*notice, saved.Warning)
	}
	return saved, w.describe(ctx, err)
}

// describe adds the operation to an error, and replaces the cancellation by watch with its cause.
func (w *Writer) describe(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, context.Canceled) && context.Cause(ctx) == errStalled {
		err = errStalled
	}
	return fmt.Errorf("back up to %s: %w", w.root, err)
}

// step records progress.
func (w *Writer) step() { w.lastStep.Store(int64(time.Since(w.started))) }

// watch returns a context that is cancelled when there has been no step for stallLimit.
func (w *Writer) watch(ctx context.Context) (watched context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for wait := stallLimit; wait > 0; {
			select {
			case <-ctx.Done():
				return
			case <-time.After(wait):
			}
			wait = time.Duration(w.lastStep.Load()) + stallLimit - time.Since(w.started)
		}
		cancel(errStalled)
	}()
	return ctx, func() { cancel(nil) }
}

// Run saves a point at once, and then one per interval until ctx is done. It calls report after
// each attempt. No error ends it.
func (w *Writer) Run(ctx context.Context, report func(Saved, error)) {
	for {
		began := time.Now()
		saved, err := w.Save(ctx)
		if err != nil && ctx.Err() != nil {
			return
		}
		took := time.Since(began)
		report(saved, err)
		pause := w.Every - took
		if saved.Time.IsZero() { // a full copy that keeps failing must not occupy the disks
			pause = max(pause, min(took, stallLimit))
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
