// Package rollback has the parts of a rollback that "kv revert" shares with the page of "kv ui".
//
//	rollback.go  plans the rollback of a bucket to its state in a backup
//	until.go     spares the keys that were written after the mistake; apply.go writes the others
//	kinds.go     orders and counts the changes of a preview
//	headers.go   names the headers that a rollback copies
package rollback

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/internal/onserver"
	"github.com/revkv/kv/internal/rule"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/internal/share"
)

// A Request selects a backup, and the keys to restore from it.
type Request struct {
	Copies  *copies.Reader
	Source  copies.Backup // which Copies has found
	Pattern string
	Options []kv.ListOption
	Stamp   *backend.Stamp // of the writes

	// Until is the end of the rollback, or nil: see Spared.
	Until *moment.Moment
	// After is the time that has selected Source, or zero. Source is older if the repository lacks
	// writes. With Until, the keys that were last written in between are left alone.
	After time.Time

	OnlyLists  bool   // the plan will not be applied, so errors do not speak of a rollback
	OnVerified func() // is called before the comparison, unless it is nil
	// OnCompared can edit the plan while both buckets are open, unless it is nil.
	OnCompared func(plan *Plan, now, old *kv.Bucket) error
}

// A Plan lists the changes that restore an earlier state.
type Plan struct {
	Changes []kv.Change
	Renewed []string       // keys that keep their values, because those in the backup have expired
	Spared  *Spared        // nil if the rollback has no end
	Bucket  share.Identity // zero on a server
	Status  kv.Status      // before the changes; without a history, it can have only the Config
}

// Plan verifies the backup, and compares a bucket of p with it. If an archive was modified
// concurrently, the error matches input.ErrFileChanged, and the plan must not be applied.
func (r Request) Plan(ctx context.Context, p backend.Backend, target backend.Bucket) (plan Plan, err error) {
	var renewed, expired []string
	ctx = seam.OnRenewed(ctx, func(key string) { renewed = append(renewed, key) })
	err = r.withOldBucket(ctx, target.Name(), func(old *kv.Bucket) (err error) {
		if r.OnVerified != nil {
			r.OnVerified()
		}
		plan, err = r.compare(ctx, p, target, old)
		return err
	})
	plan.Changes, expired = r.Source.WithoutExpired(plan.Changes)
	plan.Renewed = append(renewed, expired...)
	return plan, r.Source.UnlessModified(err)
}

// withOldBucket calls f with a bucket of the backup, after it has verified it.
func (r Request) withOldBucket(ctx context.Context, name string, f func(*kv.Bucket) error) error {
	db, err := r.Copies.Mount(r.Source)
	if err != nil {
		return r.Source.Explain(err)
	}
	defer db.Close() // it is only read
	old, err := db.Bucket(ctx, name)
	if errors.Is(err, kv.ErrBucketNotFound) && r.OnlyLists {
		return fmt.Errorf("%s has no bucket %s", r.Source.Title, name)
	}
	if errors.Is(err, kv.ErrBucketNotFound) {
		return fmt.Errorf("%s has no bucket %s\nReverting to it would delete every key, so nothing was changed.", r.Source.Title, name)
	}
	if err != nil {
		return r.Source.Explain(err)
	}
	return f(old)
}

// compare returns the plan that gives the selected keys of target their state in old.
func (r Request) compare(ctx context.Context, p backend.Backend, target backend.Bucket, old *kv.Bucket) (plan Plan, err error) {
	b, err := p.Engine(ctx, target.Name())
	if err != nil {
		return plan, err
	}
	plan.Status.Config = target.Config()
	if rule.KeepsHistory(int(target.Config().History)) { // only the undo needs it, and it loads all keys
		plan.Status, err = b.Status(ctx)
	}
	if err != nil {
		return plan, err
	}
	plan.Changes, err = b.ChangesFrom(ctx, r.Pattern, old, r.Options...)
	if err != nil {
		return plan, err
	}
	keepOwnDeadlines(plan.Changes, old.Config())
	plan.Changes = r.Stamp.WithoutReverted(plan.Changes, target.Config())
	if _, isDirectory := p.(backend.Files); isDirectory {
		plan.Bucket = share.Identify(b)
	} else {
		if old.IsReplica() {
			removeInstructions(plan.Changes, target)
		}
		plan.Changes = withoutRestored(plan.Changes, target)
	}
	if r.Until != nil {
		err = r.spare(ctx, &plan, target, b, old)
	}
	if err == nil && r.OnCompared != nil {
		err = r.OnCompared(&plan, b, old)
	}
	return plan, err
}

// removeInstructions removes the headers of the protocol that a replica stores with its values, and
// that must not be sent again.
func removeInstructions(changes []kv.Change, target backend.Bucket) {
	isDatabase := !backend.IsPlain(target)
	for _, c := range changes {
		maps.DeleteFunc(c.Before.Headers, func(name string, _ []string) bool { return !onserver.CanRewrite(name, isDatabase) })
	}
}

// keepOwnDeadlines removes the expiry that earlier values owe to the TTL of their old bucket. The
// TTL of the present bucket replaces it.
func keepOwnDeadlines(changes []kv.Change, old kv.Config) {
	for i := range changes {
		changes[i].Before.Expires = backend.OwnDeadline(changes[i].Before, old)
	}
}

// withoutRestored drops the changes whose keys are already as close to their earlier state as a
// server can get. It rounds and raises TTLs, and has headers of its own.
func withoutRestored(changes []kv.Change, b backend.Bucket) []kv.Change {
	cfg, limits := b.Config(), b.Limits()
	return slices.DeleteFunc(changes, func(c kv.Change) bool {
		return c.Before.Operation == c.Now.Operation &&
			bytes.Equal(c.Before.Value, c.Now.Value) &&
			backend.SameHeaders(c.Before.Headers, c.Now.Headers) &&
			hasRestoredDeadline(c, cfg, limits)
	})
}

// hasRestoredDeadline reports whether restoring the earlier value could have given the present one
// its deadline.
func hasRestoredDeadline(c kv.Change, cfg kv.Config, limits backend.Limits) bool {
	want, have := backend.OwnDeadline(c.Before, cfg), backend.OwnDeadline(c.Now, cfg)
	if want.IsZero() || have.IsZero() {
		return want.IsZero() && have.IsZero()
	}
	want = c.Now.Created.Add(limits.EffectiveTTL(want.Sub(c.Now.Created)))
	return have.Sub(want).Abs() <= backend.DeadlineTolerance
}
