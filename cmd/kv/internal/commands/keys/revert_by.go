package keys

import (
	"errors"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/rollback"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func parseWriter(text string) (w rollback.Writer, err error) {
	w.Name, w.Value, err = cli.ParseHeader(text)
	return w, err
}

// revertBy undoes the writes of one writer.
func revertBy(env *cli.Env, keys scope, writes *rollback.Selection, partial, dryRun bool) error {
	if err := cli.CheckPattern(keys.pattern); err != nil {
		return err
	}
	found, err := planWriter(env, writes)
	if err != nil {
		return err
	}
	plan := revertPlan{Plan: found.Plan}
	plan.except(keys)
	unknown := slices.DeleteFunc(found.Unknown, func(key string) bool { return plan.recordIfExcepted(keys, key) })
	if len(unknown) > 0 && !partial {
		return unknownStates(env, writes, unknown)
	}
	writer := ui.Quoted(writes.By.String())
	target := revertTarget{title: "before " + writer, at: momentText(writes.After), until: keys.until, showsTimes: true}
	if err := showPlan(env, plan, target, dryRun); err != nil {
		return err
	}
	noteRenewed(env, plan.Renewed)
	noteKeys(env, "Left out, because the state before "+writer+" is unknown", unknown)
	noteKeys(env, "Check afterwards, because the restored value was written on top of an earlier write with the header", slices.DeleteFunc(found.Mixed, keys.excepts))
	if len(plan.Changes) > 0 {
		return finishRevert(env, keys, plan, dryRun)
	}
	if len(plan.Spared.Later) > 0 {
		env.UI.Remarkf("Note: if this command has run before, the keys that it has restored are among those left alone.")
	}
	if len(unknown) > 0 || plan.Spared.Unnamed {
		return failure.Unchangedf("No key can be restored")
	}
	return failure.Unchangedf("No write of %s is left to undo", writer)
}

// planWriter lists the changes that undo the selected writes.
func planWriter(env *cli.Env, writes *rollback.Selection) (plan rollback.WriterPlan, err error) {
	if name := writes.Repository; name != "" && copies.KindOf(name) != copies.Repository {
		if _, err := env.Copies.FindBackup(name, env.Bucket, nil); err != nil { // it may not exist
			return plan, err
		}
		return plan, failure.Usagef("with --by, --from must be a repository, because other backups lack the writes")
	}
	err = env.WithBucket(cli.Reading, func(p backend.Backend, target backend.Bucket) error {
		if env.OnServer() {
			status, err := target.Status(env.Ctx)
			if err != nil {
				return err
			}
			writes.Reached = status.Newest
		}
		b, err := p.Engine(env.Ctx, env.Bucket)
		if err != nil {
			return err
		}
		status, err := b.Status(env.Ctx)
		if err != nil {
			return err
		}
		if err := checkRange(env, b, status, writes); err != nil {
			return err
		}
		plan, err = writes.Plan(env.Ctx, target, b)
		plan.Bucket = identify(env, b)
		plan.Status = status
		plan.Changes = env.Stamp.WithoutReverted(plan.Changes, status.Config)
		return err
	})
	if e, ok := errors.AsType[*rollback.NoWriterError](err); ok && e.IsIncomplete && writes.Repository == "" {
		err = failure.Hint(err, "The bucket has not kept all writes of the range. A repository can have them: add --from <backup>")
	}
	return plan, err
}

// checkRange returns an error if a range begins or ends at a revision that the bucket has not
// reached.
func checkRange(env *cli.Env, b *kv.Bucket, status kv.Status, writes *rollback.Selection) error {
	if writes.After.Revision > status.Newest {
		return fmt.Errorf("--at %d is after the newest revision of bucket %s, which is %d", writes.After.Revision, env.Bucket, status.Newest)
	}
	_, err := untilAfter(env, cli.PastState{Bucket: b, Revision: writes.After.Revision}, writes.Until)
	return err
}

// unknownStates returns the error for keys whose state before the selected writes is not proved.
func unknownStates(env *cli.Env, writes *rollback.Selection, keys []string) error {
	reason := "bucket " + env.Bucket + " has not kept"
	advice := "A continuous backup can have it: add --from <backup>"
	if writes.Repository != "" {
		reason = "neither the bucket nor the backup proves"
		advice = "Without --by, --from restores a key to its state at --at."
	}
	return fmt.Errorf("%s the state before %s (%s): %s\nNothing was changed. %s\nTo restore only the other keys: --partial",
		reason, ui.Quoted(writes.By.String()), ui.Count(len(keys), "key"), keyList(keys), advice)
}

// offerWriters names the writers whose writes the rollback of a range would undo.
func offerWriters(env *cli.Env, changes []kv.Change) {
	shares := rollback.Writers(changes)
	if len(shares) > 0 {
		env.UI.Remarkf("To undo only the writes with one header, add:")
	}
	for _, share := range shares {
		env.UI.Remarkf("  --by %s  %s of %s", ui.Quoted(share.Writer.String()), humanize.Comma(int64(share.Count)), ui.Count(len(changes), "key"))
	}
}
