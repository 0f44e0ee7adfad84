package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/internal/onserver"
	"github.com/revkv/kv/internal/rule"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// revertFrom restores the keys that match a pattern to their state in a backup.
func (a *app) revertFrom(pattern, name string, at *moment.Moment, dryRun bool) error {
	if err := checkPattern(pattern); err != nil {
		return err
	}
	a.selectKeys(pattern)
	source, err := a.copy.findBackup(name, a.bucket, at)
	if err != nil {
		return err
	}
	plan, renewed, err := a.planRevertFrom(pattern, source)
	if errors.Is(err, errFileChanged) && source.file != nil {
		plan, renewed, err = a.planAgain(pattern, name, plan)
	}
	if err != nil {
		return err
	}
	if err := a.showChanges(plan.changes, source.title); err != nil {
		return err
	}
	a.noteRenewed(renewed)
	if len(plan.changes) == 0 {
		return unchangedf("Nothing is different from %s", source.title)
	}
	if dryRun {
		return nil
	}
	if err := a.confirmRevert(plan); err != nil {
		return err
	}
	plan.changes, renewed = withoutExpired(plan.changes, time.Now()) // the question can take long
	a.noteRenewed(renewed)
	if len(plan.changes) == 0 {
		return unchangedf("The values in %s have expired", source.title)
	}
	return a.applyRevert(plan)
}

// planRevertFrom lists the differences from a backup, and the keys that have outlived their values
// in it.
func (a *app) planRevertFrom(pattern string, source backupSource) (plan revertPlan, renewed []string, err error) {
	ctx := seam.OnRenewed(a.ctx, func(key string) { renewed = append(renewed, key) })
	defer collectEagerly()()
	err = a.withTarget(func(p backend.Backend, target backend.Bucket) error {
		return a.withOldBucket(source, func(old *kv.Bucket) (err error) {
			a.ui.Progress("compare", 0)
			plan, err = a.compareWith(ctx, p, target, old, pattern)
			return err
		})
	})
	var spared []string
	plan.changes, spared = source.spareExpired(plan.changes)
	return plan, append(renewed, spared...), source.unlessModified(err)
}

// planAgain repeats planRevertFrom for an archive that was modified meanwhile. Perhaps only its time
// has changed, and then it gives the same plan.
func (a *app) planAgain(pattern, name string, first revertPlan) (revertPlan, []string, error) {
	source, err := a.copy.findBackup(name, a.bucket, nil)
	if err != nil {
		return first, nil, err
	}
	plan, renewed, err := a.planRevertFrom(pattern, source)
	isSame := func(c, d kv.Change) bool { return c.Now.Key == d.Now.Key && reflect.DeepEqual(c.Before, d.Before) }
	if err != nil || !slices.EqualFunc(first.changes, plan.changes, isSame) {
		return first, nil, inFile(name, errFileChanged)
	}
	return plan, renewed, nil
}

// collectEagerly keeps the heap near the size of the keys. By default, the values that were compared
// would double it (BenchmarkRevertFrom). Listings of copies need the same.
func collectEagerly() (restore func()) {
	const percent = 40
	previous := debug.SetGCPercent(percent)
	return func() { debug.SetGCPercent(previous) }
}

// withTarget is withBucket for reading all values once.
func (a *app) withTarget(f func(backend.Backend, backend.Bucket) error) error {
	if a.onServer() {
		return a.withBucket(reading, f)
	}
	dir, err := a.files(reading)
	if err != nil {
		return err
	}
	db, err := kv.OpenReadOnly(dir, kv.Live(), kv.LoadOnDemand(), kv.FileSystem(unmapped{}))
	if err != nil {
		return err
	}
	defer db.Close() // it is only read
	p := backend.Directory(db)
	b, err := p.Bucket(a.ctx, a.bucket)
	if err != nil {
		return a.missingBucket(p, err)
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
func (a *app) compareWith(ctx context.Context, p backend.Backend, target backend.Bucket, old *kv.Bucket, pattern string) (plan revertPlan, err error) {
	b, err := p.Engine(ctx, a.bucket)
	if err != nil {
		return plan, err
	}
	plan.bucket = a.identify(b)
	if rule.KeepsHistory(int(target.Config().History)) { // only the undo needs it, and it loads all keys
		plan.status, err = b.Status(ctx)
	}
	if err != nil {
		return plan, err
	}
	plan.changes, err = b.ChangesFrom(ctx, pattern, old, kv.Prefix(a.prefix))
	if err != nil {
		return plan, err
	}
	keepOwnDeadlines(plan.changes, old.Config())
	if !a.onServer() {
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
func (a *app) withOldBucket(source backupSource, f func(*kv.Bucket) error) error {
	db, err := a.copy.mount(source)
	if err != nil {
		return source.explain(err)
	}
	defer db.Close() // it is only read
	old, err := db.Bucket(a.ctx, a.bucket)
	if errors.Is(err, kv.ErrBucketNotFound) {
		return fmt.Errorf("%s has no bucket %s\nReverting to it would delete every key, so nothing was changed.", source.title, a.bucket)
	}
	if err != nil {
		return source.explain(err)
	}
	return f(old)
}

// keepOwnDeadlines removes the expiry that earlier values owe to the TTL of their old bucket. The
// TTL of the present bucket replaces it.
func keepOwnDeadlines(changes []kv.Change, old kv.Config) {
	for i := range changes {
		changes[i].Before.Expires = ownDeadline(changes[i].Before, old)
	}
}

// ownDeadline returns when an entry of a bucket expires by a TTL of its own, or the zero time.
func ownDeadline(e kv.Entry, cfg kv.Config) time.Time {
	if cfg.TTL > 0 && !e.Expires.Before(e.Created.Add(cfg.TTL)) {
		return time.Time{}
	}
	return e.Expires
}

// withoutRestored drops the changes whose keys are already as close to their earlier state as a
// server can get. It rounds and raises TTLs, and has headers of its own.
func withoutRestored(changes []kv.Change, b backend.Bucket) []kv.Change {
	cfg, limits := b.Config(), b.Limits()
	return slices.DeleteFunc(changes, func(c kv.Change) bool {
		return c.Before.Operation == c.Now.Operation &&
			bytes.Equal(c.Before.Value, c.Now.Value) &&
			maps.EqualFunc(userHeaders(c.Before), userHeaders(c.Now), slices.Equal) &&
			hasRestoredDeadline(c, cfg, limits)
	})
}

func userHeaders(e kv.Entry) map[string][]string {
	headers := maps.Clone(e.Headers)
	maps.DeleteFunc(headers, func(name string, _ []string) bool { return onserver.IsReserved(name) })
	return headers
}

// hasRestoredDeadline reports whether restoring the earlier value could have given the present one
// its deadline.
func hasRestoredDeadline(c kv.Change, cfg kv.Config, limits backend.Limits) bool {
	const tolerance = 2 * time.Second // a TTL in whole seconds, and the latency of a write
	want, have := ownDeadline(c.Before, cfg), ownDeadline(c.Now, cfg)
	if want.IsZero() || have.IsZero() {
		return want.IsZero() && have.IsZero()
	}
	want = c.Now.Created.Add(limits.EffectiveTTL(want.Sub(c.Now.Created)))
	return have.Sub(want).Abs() <= tolerance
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
func (a *app) noteRenewed(keys []string) {
	const maxShown = 100
	if len(keys) == 0 {
		return
	}
	names := converted(keys[:min(len(keys), maxShown)], func(key string) string { return quoted(key) })
	if more := len(keys) - maxShown; more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	a.ui.Remarkf("Left alone, because the value in the backup has expired: %s", strings.Join(names, ", "))
}

// backupAdvice says how to restore the keys of the command if their history is trimmed.
func (a *app) backupAdvice() string {
	switch kind := a.dirKind(); {
	case kind == repositoryKind:
		return "To see the writes in all points: " + a.command("history", a.bucket, argument(a.words, 2, ">"))
	case kind != databaseKind:
		return "An earlier backup may have older values."
	}
	words := []string{"revert", a.bucket}
	if keys := argument(a.words, 2, ""); keys != "" {
		words = append(words, keys)
	}
	if a.prefix != "" {
		words = append(words, "--prefix", a.prefix)
	}
	return "To restore older values from a backup: " + a.command(append(words, "--from", "<backup>")...) +
		"\nWith a repository, add --at and a time before the mistake. To find that, run \"kv history\" with the repository as --dir."
}

// isTrimmed reports whether err can mean that the bucket has not kept an older revision.
func isTrimmed(err error) bool {
	if e, ok := errors.AsType[*kv.RevisionError](err); ok && e.Err == kv.ErrKeyNotFound {
		return e.Newest == 0 || e.Wanted < e.Newest // a server does not report the newest
	}
	return errors.Is(err, kv.ErrHistoryTrimmed)
}
