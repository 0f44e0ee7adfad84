package keys

import (
	"context"
	"errors"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/kvjson"
)

func watch(env *cli.Env, c *cli.Command) {
	c.Use = "watch <bucket> [<pattern>]"
	c.Short = "Show changes of a bucket"
	c.Long = `Show the keys of a bucket that match a pattern, and then each change, until the
command is interrupted. With --once, exit after the next change.

Each change appears within some milliseconds, whichever process makes it. If a
key changes faster than that, only its newest revision may appear.

If the connection to a server is lost, the command says so, reconnects, and
resumes after the last change that it has shown. If a replica is replaced by a
new copy, the command shows the differences and continues.`
	c.Example = "  kv watch Bucket1\n  kv watch Bucket1 \"orders.>\" --updates --json\n  kv watch Bucket1 Key1 --once"
	c.ReadOnly = true
	c.StaysConnected = true
	history := c.Flags().Bool("history", false, "start with all kept revisions, not only the newest of each key")
	updates := c.Flags().Bool("updates", false, "show only new changes")
	revision := cli.Option(c, "revision", "start with this `revision`", cli.ParseRevision)
	noDeletes := c.Flags().Bool("no-deletes", false, "omit deletes and purges")
	once := c.Flags().Bool("once", false, "exit after one change")
	c.AddFlags("prefix", "json")
	c.MarkFlagsMutuallyExclusive("history", "updates", "revision")
	c.Run = func(args []string) error {
		w := backend.Watch{
			Pattern:     cli.Argument(args, 1, ">"),
			From:        revision.Value,
			UpdatesOnly: *updates || *once,
			Follow:      true,
			Notify:      func(event backend.WatchEvent) { showWatchEvent(env, event) },
		}
		switch err := cli.CheckPattern(w.Pattern); {
		case err != nil:
			return err
		case revision.Given && revision.Value == 0:
			return failure.Usagef("--revision 0: the first revision is 1")
		case *history:
			w.From = 1
		}
		w.Prefix = env.Prefix
		env.SelectKeys(w.Pattern)
		if kind := env.DirKind(); kind != copies.Database {
			env.UI.Remarkf("Note: %s is %v, which is read once, so no change will appear", env.Where(), kind)
		}
		err := env.Read(func(b backend.Bucket) error {
			for e, err := range cli.WithPrefix(b.Watch(env.Ctx, w), env.Prefix) {
				if err == nil && *noDeletes && e.Operation != kv.Put {
					continue
				}
				if err == nil {
					err = showChange(env, e)
				}
				if err != nil || *once {
					return err
				}
			}
			return nil
		})
		if errors.Is(err, context.Canceled) && !*once { // the normal way to stop
			return nil
		}
		return err
	}
}

// showWatchEvent reports an interruption of a watch on standard error.
func showWatchEvent(env *cli.Env, event backend.WatchEvent) {
	now := ui.Time(time.Now())
	switch event {
	case backend.Disconnected:
		env.UI.Remarkf("[%s] lost the connection to %s, reconnecting", now, env.Where())
	case backend.Reconnected:
		env.UI.Remarkf("[%s] reconnected, resuming the watch", now)
	case backend.Resynced:
		env.UI.Remarkf("[%s] the replica was replaced by a new copy, showing the differences", now)
	}
}

// showChange prints an entry and flushes the output.
func showChange(env *cli.Env, e kv.Entry) error {
	switch {
	case env.JSON:
		if err := env.UI.JSONLine(kvjson.New(e)); err != nil {
			return err
		}
	case e.Operation == kv.Put:
		env.UI.Printf("[%s] %s %s > %s: %s\n", ui.Time(e.Created), e.Operation, e.Bucket, e.Key, ui.Value(e.Value))
	default:
		env.UI.Printf("[%s] %s %s > %s\n", ui.Time(e.Created), e.Operation, e.Bucket, e.Key)
	}
	return env.UI.Flush()
}
