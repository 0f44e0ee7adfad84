package keys

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/input"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/task"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/onserver"
	"github.com/revkv/kv/internal/rule"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// revertFrom restores the keys that match a pattern to their state in a backup.
func revertFrom(env *cli.Env, pattern, name string, at *moment.Moment, dryRun bool) error {
	if err := cli.CheckPattern(pattern); err != nil {
		return err
	}
	env.SelectKeys(pattern)
	source, err := env.Copies.FindBackup(name, env.Bucket, at)
	if err != nil && at != nil && at.Time.IsZero() {
		return suggestPoint(env, err, name, at.Revision)
	}
	if err != nil {
		return err
	}
	plan, renewed, err := planRevertFrom(env, pattern, source)
	if errors.Is(err, input.ErrFileChanged) && source.File != nil {
		plan, renewed, err = planAgain(env, pattern, name, plan)
	}
	if err != nil {
		return err
	}
	if err := showChanges(env, plan.changes, source.Title); err != nil {
		return err
	}
	noteRenewed(env, renewed)
	if len(plan.changes) == 0 {
		return failure.Unchangedf("Nothing is different from %s", source.Title)
	}
	if dryRun {
		return nil
	}
	if err := confirmRevert(env, plan); err != nil {
		return err
	}
	plan.changes, renewed = withoutExpired(plan.changes, time.Now()) // the question can take long
	noteRenewed(env, renewed)
	if len(plan.changes) == 0 {
		return failure.Unchangedf("The values in %s have expired", source.Title)
	}
	return applyRevert(env, plan)
}

// planRevertFrom lists the differences from a backup, and the keys that have outlived their values
// in it.
func planRevertFrom(env *cli.Env, pattern string, source copies.Backup) (plan revertPlan, renewed []string, err error) {
	ctx := seam.OnRenewed(env.Ctx, func(key string) { renewed = append(renewed, key) })
	defer task.CollectEagerly()()
	err = withTarget(env, func(p backend.Backend, target backend.Bucket) error {
		return withOldBucket(env, source, func(old *kv.Bucket) (err error) {
			env.UI.Progress("compare", 0)
			plan, err = compareWith(ctx, env, p, target, old, pattern)
			return err
		})
	})
	var spared []string
	plan.changes, spared = source.SpareExpired(plan.changes)
	return plan, append(renewed, spared...), source.UnlessModified(err)
}

// planAgain repeats planRevertFrom for an archive that was modified meanwhile. Perhaps only its time
// has changed, and then it gives the same plan.
func planAgain(env *cli.Env, pattern, name string, first revertPlan) (revertPlan, []string, error) {
	source, err := env.Copies.FindBackup(name, env.Bucket, nil)
	if err != nil {
		return first, nil, err
	}
	plan, renewed, err := planRevertFrom(env, pattern, source)
	isSame := func(c, d kv.Change) bool { return c.Now.Key == d.Now.Key && reflect.DeepEqual(c.Before, d.Before) }
	if err != nil || !slices.EqualFunc(first.changes, plan.changes, isSame) {
		return first, nil, input.InFile(name, input.ErrFileChanged)
	}
	return plan, renewed, nil
}

// withTarget is WithBucket for reading all values once.
func withTarget(env *cli.Env, f func(backend.Backend, backend.Bucket) error) error {
	if env.OnServer() {
		return env.WithBucket(cli.Reading, f)
	}
	dir, err := env.DatabaseDir(cli.Reading)
	if err != nil {
		return err
	}
	db, err := kv.OpenReadOnly(dir, kv.Live(), kv.LoadOnDemand(), kv.FileSystem(unmapped{}))
	if err != nil {
		return err
	}
	defer db.Close() // it is only read
	p := backend.Directory(db)
	b, err := p.Bucket(env.Ctx, env.Bucket)
	if err != nil {
		return env.MissingBucket(p, err)
	}
	return f(p, b)
}

// unmapped reads segments without mapping them, so that their values do not stay resident.
type unmapped struct{ vfs.OS }

func (u unmapped) Open(name string) (vfs.File, error) {
	f, err := u.OS.Open(name)
	if err != nil || !format.IsSegment(filepath.Base(name)) {
		return f, err
	}
	return struct{ vfs.File }{f}, nil
}

// compareWith returns the plan that gives the matching keys of target their state in old.
func compareWith(ctx context.Context, env *cli.Env, p backend.Backend, target backend.Bucket, old *kv.Bucket, pattern string) (plan revertPlan, err error) {
	b, err := p.Engine(ctx, env.Bucket)
	if err != nil {
		return plan, err
	}
	plan.bucket = identify(env, b)
	if rule.KeepsHistory(int(target.Config().History)) { // only the undo needs it, and it loads all keys
		plan.status, err = b.Status(ctx)
	}
	if err != nil {
		return plan, err
	}
	plan.changes, err = b.ChangesFrom(ctx, pattern, old, kv.Prefix(env.Prefix))
	if err != nil {
		return plan, err
	}
	keepOwnDeadlines(plan.changes, old.Config())
	plan.changes = env.Stamp.WithoutReverted(plan.changes, target.Config())
	if !env.OnServer() {
		return plan, nil
	}
	if old.IsReplica() {
		removeInstructions(plan.changes, target)
	}
	plan.changes = withoutRestored(plan.changes, target)
	return plan, nil
}

// removeInstructions removes the headers of the protocol that a replica stores with its values, and
// that must not be sent again.
func removeInstructions(changes []kv.Change, target backend.Bucket) {
	isDatabase := !backend.IsPlain(target)
	for _, c := range changes {
		maps.DeleteFunc(c.Before.Headers, func(name string, _ []string) bool { return !onserver.CanRewrite(name, isDatabase) })
	}
}

// withOldBucket calls f with the bucket of the command in a backup, after it has verified it.
func withOldBucket(env *cli.Env, source copies.Backup, f func(*kv.Bucket) error) error {
	db, err := env.Copies.Mount(source)
	if err != nil {
		return source.Explain(err)
	}
	defer db.Close() // it is only read
	old, err := db.Bucket(env.Ctx, env.Bucket)
	if errors.Is(err, kv.ErrBucketNotFound) {
		return fmt.Errorf("%s has no bucket %s\nReverting to it would delete every key, so nothing was changed.", source.Title, env.Bucket)
	}
	if err != nil {
		return source.Explain(err)
	}
	return f(old)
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

// withoutExpired drops the changes whose earlier values have expired, and returns those of their
// keys that have a value.
func withoutExpired(changes []kv.Change, now time.Time) (valid []kv.Change, renewed []string) {
	for _, c := range changes {
		switch {
		case c.Before.Operation != kv.Put, c.Before.Expires.IsZero(), c.Before.Expires.After(now):
			valid = append(valid, c)
		case c.Now.Operation == kv.Put:
			renewed = append(renewed, c.Now.Key)
		}
	}
	return valid, renewed
}

// noteRenewed names the keys that keep their values because those in the backup have expired.
func noteRenewed(env *cli.Env, keys []string) {
	const maxShown = 100
	if len(keys) == 0 {
		return
	}
	names := ui.Converted(keys[:min(len(keys), maxShown)], func(key string) string { return ui.Quoted(key) })
	if more := len(keys) - maxShown; more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	env.UI.Remarkf("Left alone, because the value in the backup has expired: %s", strings.Join(names, ", "))
}
