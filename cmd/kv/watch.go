package main

import (
	"context"
	"errors"
	"iter"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/place"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/kvjson"
)

func (a *app) watch(c *command) {
	c.Use = "watch <bucket> [<pattern>]"
	c.Short = "Show changes of a bucket"
	c.Long = `Show the keys of a bucket that match a pattern, and then each change, until the
command is interrupted. With --once, wait for the next change and end.

Each change appears within some milliseconds, whichever process makes it. If a key
changes faster than that, only its newest revision may appear.`
	c.Example = "  kv watch Bucket1\n  kv watch Bucket1 \"orders.>\" --updates --json\n  kv watch Bucket1 Key1 --once"
	history := c.Flags().Bool("history", false, "begin with all kept revisions, not only the newest of each key")
	updates := c.Flags().Bool("updates", false, "show only new changes")
	revision := option(c, "revision", "begin with this `revision`", parseRevision)
	noDeletes := c.Flags().Bool("no-deletes", false, "leave out deletes and purges")
	once := c.Flags().Bool("once", false, "end after one change")
	c.addPrefix()
	c.addJSON()
	c.MarkFlagsMutuallyExclusive("history", "updates", "revision")
	c.run = func(args []string) error {
		w := watching{pattern: argument(args, 1, ">")}
		switch err := checkPattern(w.pattern); {
		case err != nil:
			return err
		case revision.given && revision.value == 0:
			return usagef("--revision 0: the first revision is 1")
		case revision.given:
			w.add(kv.ResumeFromRevision(revision.value), jetstream.ResumeFromRevision(revision.value))
		case *history:
			w.add(kv.IncludeHistory(), jetstream.IncludeHistory())
		case *updates || *once:
			w.add(kv.UpdatesOnly(), jetstream.UpdatesOnly())
		}
		if *noDeletes {
			w.add(kv.IgnoreDeletes(), jetstream.IgnoreDeletes())
		}
		err := a.read(func(b place.Bucket) error {
			for e, err := range withPrefix(w.changes(a.ctx, b), a.prefix) {
				if err == nil {
					err = a.showChange(e)
				}
				if err != nil || *once {
					return err
				}
			}
			return nil
		})
		if errors.Is(err, context.Canceled) && !*once { // this is the normal end
			return nil
		}
		return err
	}
}

// A watching has the options of a watch, for the engine and for a server.
type watching struct {
	pattern string
	local   []kv.WatchOption
	remote  []jetstream.WatchOpt
}

func (w *watching) add(local kv.WatchOption, remote jetstream.WatchOpt) {
	w.local, w.remote = append(w.local, local), append(w.remote, remote)
}

// changes yields what other processes write to a bucket.
func (w *watching) changes(ctx context.Context, b place.Bucket) iter.Seq2[kv.Entry, error] {
	if b, ok := b.(*place.Remote); ok {
		return b.Changes(ctx, w.pattern, true, w.remote...)
	}
	return func(yield func(kv.Entry, error) bool) {
		watcher, err := b.(place.Local).Watch(ctx, w.pattern, w.local...)
		if err != nil {
			yield(kv.Entry{}, err)
			return
		}
		defer watcher.Stop()
		for e, err := range watcher.Events(ctx) {
			if !e.CaughtUp && !yield(e.Entry, err) {
				return
			}
		}
	}
}

// showChange shows an entry without delay.
func (a *app) showChange(e kv.Entry) error {
	switch {
	case a.json:
		if err := a.ui.JSONLine(kvjson.New(e)); err != nil {
			return err
		}
	case e.Operation == kv.Put:
		a.ui.Printf("[%s] %s %s > %s: %s\n", ui.Time(e.Created), e.Operation, e.Bucket, e.Key, ui.Value(e.Value))
	default:
		a.ui.Printf("[%s] %s %s > %s\n", ui.Time(e.Created), e.Operation, e.Bucket, e.Key)
	}
	return a.ui.Flush()
}
