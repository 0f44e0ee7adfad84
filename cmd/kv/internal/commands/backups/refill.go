package backups

import (
	"errors"
	"fmt"
	"slices"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/explain"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/loss"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/repository"
)

func refill(env *cli.Env, c *cli.Command) {
	c.Use = "refill <repository>"
	c.Short = "Restore the missing keys of a database that came back empty"
	c.Long = `Restore what a directory or a server has lost by coming back empty, from the
last point before that in a repository of "kv backup --keep". The backup must
have saved a point since the loss. "kv verify" says whether there is a loss.

The command shows a preview of all buckets, and asks for confirmation. Programs
can keep running if they use a server, or share their directory.

It only creates. A key that was written or deleted since the loss is left alone,
and listed if its old value was different. Missing keys return as new revisions
with their headers and deadlines, but without their history, and the TTL of
their bucket starts again. A missing bucket returns with its settings and its
history. A bucket that would have to evict keys is not refilled.

A deleted key returns if it has no marker, and no point since the loss has a
revision of it. So save a point just before a refill.

You can interrupt the command, and repeat it. The exit status is 1 if anything
could not be restored. Without a loss, as after a move or a restore, it writes
nothing, and the exit status is 0.

With --json, "buckets" has an object for each bucket and loss: "point" is the
time of the backup, "create" says whether the bucket is missing, "missing" and
"kept" list the keys to restore and those that are left alone, and "restored"
counts the keys that were written. "error" is the reason for a failure.`
	c.Example = "  kv refill /backups/app --dir /var/lib/app/buckets --dry-run\n  kv refill /backups/app --server nats://127.0.0.1:4222"
	c.AddFlags("force", "json")
	dryRun := c.Flags().Bool("dry-run", false, "only show what would be restored")
	c.Run = func(args []string) error {
		name := args[0]
		found, err := copies.IsRepository(name)
		if err != nil {
			return err
		}
		if !found {
			return failure.Usagef("refill needs a repository of \"kv backup --keep\", and %s is none", ui.Quoted(name))
		}
		report := loss.Find(env, name)
		if report.Err != nil {
			return report.Err
		}
		report.Describe()
		plans, err := planRefills(env, report)
		if err != nil {
			return err
		}
		err = runRefills(env, name, report, plans, *dryRun)
		if !env.JSON {
			return err
		}
		if jsonErr := env.UI.JSON(object{"buckets": ui.Converted(plans, (*refillPlan).document)}); jsonErr != nil {
			return jsonErr
		}
		return err
	}
}

// runRefills shows the plans, asks, and writes.
func runRefills(env *cli.Env, name string, report *loss.Report, plans []*refillPlan, dryRun bool) error {
	if len(report.Losses) == 0 {
		env.UI.Remarkf("If the database has come back empty after the newest point, let the backup save another point first.")
		return failure.Unchangedf("%s shows no loss that needs a repair", name)
	}
	if !env.JSON {
		showRefills(env, name, plans)
	}
	pending := slices.DeleteFunc(slices.Clone(plans), func(p *refillPlan) bool { return !p.hasWork() })
	if len(pending) > 0 && !dryRun {
		if err := env.Confirm("Restore the missing keys and buckets in %s?", env.Where()); err != nil {
			return err
		}
		if err := applyRefills(env, pending); err != nil {
			return err
		}
	}
	if err := refillVerdict(env, report, plans); err != nil {
		return err
	}
	if !dryRun || len(pending) == 0 {
		env.UI.Remarkf("Nothing is missing in %s now. \"kv verify\" stops warning once the backup has saved its next point.", env.Where())
	}
	return nil
}

// applyRefills continues after the failure of a bucket, and records it in the plan.
func applyRefills(env *cli.Env, plans []*refillPlan) error {
	for _, p := range plans {
		p.err = p.apply(env)
		if p.err != nil && env.Ctx.Err() != nil {
			env.UI.Remarkf("Repeat the command to continue.")
			return p.err
		}
	}
	return nil
}

// refillVerdict reports the buckets that cannot be restored completely, and then returns an error.
func refillVerdict(env *cli.Env, report *loss.Report, plans []*refillPlan) (err error) {
	var failed []string
	for _, p := range plans {
		if p.err != nil {
			env.Bucket = p.Name // for the advice
			env.UI.Remarkf("Error in bucket %s: %s", p.Name, explain.Error(env, p.err))
			failed = append(failed, p.Name)
		}
	}
	if len(failed) > 0 {
		err = fmt.Errorf("keys are still missing in %s. Remove the cause, and repeat the command", ui.Names(failed))
	}
	for _, l := range report.Losses {
		unsaved := slices.DeleteFunc(slices.Clone(l.Point.Stale), func(s repo.Stale) bool { return !s.Time.IsZero() || report.IsLost(s.Bucket) })
		if len(unsaved) > 0 {
			err = errors.Join(err, fmt.Errorf("in the point of %s, %w", ui.ExactTime(l.Point.Time), repo.PartialError(unsaved)))
		}
	}
	return err
}

// showRefills prints the preview.
func showRefills(env *cli.Env, name string, plans []*refillPlan) {
	table := env.UI.NewTable("Refill of "+env.Where(), "Bucket", "From the point of", "Keys to restore", "Written since, and left alone")
	for _, p := range plans {
		label := p.Name
		if p.creates {
			label += " (to create)"
		}
		table.Add(label, ui.ExactTime(p.loss.Point.Time), len(p.missing), len(p.kept))
	}
	table.Show()
	for _, p := range plans {
		showKeys(env, "To restore in bucket "+p.Name, p.missing)
		showKeys(env, "Left alone in bucket "+p.Name+", because written or deleted since the loss", p.kept)
	}
	i := slices.IndexFunc(plans, func(p *refillPlan) bool { return len(p.kept) > 0 })
	if i < 0 {
		return
	}
	bucket, key := plans[i].Name, plans[i].kept[0]
	at := ui.ExactTime(plans[i].loss.CompleteAt(bucket))
	env.UI.Remarkf("Check the keys that are left alone: a program that starts empty writes defaults, and counts from 1 again.\n"+
		"To see the old value of such a key: %s\nTo restore it: %s",
		cli.PlainLine([]string{"get", bucket, key}, []string{"--dir", name, "--at", at}),
		env.CommandLine("revert", bucket, key, "--from", name, "--at", at))
}

// showKeys prints the first of some keys after a title, unless there are none.
func showKeys(env *cli.Env, title string, keys []string) {
	const maxShown = 20
	switch {
	case len(keys) > maxShown:
		env.UI.Printf("%s: %s and %d more, which --json lists\n", title, ui.Quoted(keys[:maxShown]...), len(keys)-maxShown)
	case len(keys) > 0:
		env.UI.Printf("%s: %s\n", title, ui.Quoted(keys...))
	}
}

// document returns the --json form of a plan and its result.
func (p *refillPlan) document() object {
	document := object{
		"bucket": p.Name, "point": p.loss.Point.Time.UTC(), "create": p.creates, "restored": p.restored,
		"missing": append([]string{}, p.missing...), "kept": append([]string{}, p.kept...),
	}
	if p.err != nil {
		document["error"] = p.err.Error()
	}
	return document
}
