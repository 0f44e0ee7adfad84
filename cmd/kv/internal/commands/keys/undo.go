package keys

import (
	"errors"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func undo(env *cli.Env, c *cli.Command) {
	c.Use = "undo <bucket> <key>"
	c.Short = "Undo the last change of a key"
	c.Long = `Undo the last change of a key, and show its history. A key that was created is
deleted, and a deleted key gets its value back. A second undo reverses the
first.

A value that had a TTL keeps its original deadline, and is not restored once
that has passed. Its headers are copied, except those that --header replaces.`
	c.Example = "  kv undo Bucket1 Key1"
	c.AddFlags("header", "json")
	c.KeepsKey = true // like revert
	c.Run = func(args []string) error {
		if cli.IsPattern(args[1]) {
			err := failure.Usagef(`undo takes one key; for several, use "kv revert" with --at`)
			if !cli.IsValidPattern(args[1]) {
				return err
			}
			return failure.Hint(err, "To find the moment: %s", env.CommandLine([]string{"history", env.Bucket, args[1]}))
		}
		return env.WithBucket(cli.Writing, func(p backend.Backend, b backend.Bucket) error { return undoKey(env, p, b, args[1]) })
	}
}

// undoKey restores the revision before the newest one of a key.
func undoKey(env *cli.Env, p backend.Backend, b backend.Bucket, key string) error {
	past, err := p.Engine(env.Ctx, env.Bucket)
	if err != nil {
		return err
	}
	newest, err := past.Newest(env.Ctx, key)
	if err != nil {
		return err
	}
	changes, err := past.ChangesSince(env.Ctx, key, newest.Revision-1)
	switch {
	case errors.Is(err, kv.ErrHistoryTrimmed) && backend.IsFirst(past, newest):
		changes = []kv.Change{{Before: kv.Entry{Key: key, Operation: kv.Purge}, Now: newest}}
	case errors.Is(err, kv.ErrHistoryTrimmed):
		causes := causesOf(env, past, err)
		return causes.suggestHistory(env, causes.suggestDelete(env, err), b.Config(), 5)
	case err != nil:
		return err
	case len(changes) == 0 && newest.Operation != kv.Put:
		return failure.Unchangedf("%s has no value to restore: there was none before its deletion, or it has expired", ui.Quoted(key))
	case len(changes) == 0:
		return failure.Unchangedf("the last change of %s did not change its value", ui.Quoted(key))
	}
	// A write between the two reads must be a conflict, or it would be undone too.
	changes[0].Now.Revision = min(changes[0].Now.Revision, newest.Revision)
	if err := revertChanges(env, b, changes); err != nil {
		return err
	}
	return showHistory(env, b, key)
}
