package keys

import (
	"errors"
	"fmt"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/outer/onserver"
)

// This file has the advice for a rollback that lacks the earlier state of some keys.

// trimCauses sorts the keys of a [kv.TrimmedError] by what can have removed their revisions.
type trimCauses struct {
	rolledUp  []string // a write with a TTL, on a server
	mayBeNew  []string // or nothing, because a server has no proof that they were new
	isShallow bool     // a key has as many revisions as its bucket keeps
}

// causesOf examines the keys of an error, in the bucket that has returned it.
func causesOf(env *cli.Env, past *kv.Bucket, err error) (c trimCauses) {
	trimmed, ok := errors.AsType[*kv.TrimmedError](err)
	if !ok {
		return c
	}
	cfg, rollsUp := past.Config(), followsDatabase(env)
	for _, key := range trimmed.Keys {
		history, _ := past.History(env.Ctx, key) // a key can be gone
		if rollsUp && len(history) > 0 && history[0].Operation == kv.Put && !onserver.OwnDeadline(history[0], cfg).IsZero() {
			c.rolledUp = append(c.rolledUp, key)
			continue
		}
		c.isShallow = c.isShallow || len(history) >= int(cfg.History)
		if env.OnServer() {
			c.mayBeNew = append(c.mayBeNew, key)
		}
	}
	return c
}

// followsDatabase reports whether the bucket of the command is one of natskv.OpenCluster.
func followsDatabase(env *cli.Env) (is bool) {
	if env.OnServer() {
		_ = env.Read(func(b backend.Bucket) error { // the advice can do without it
			is = !b.Place().IsPlain
			return nil
		})
	}
	return is
}

// suggestDelete adds to the error of a rollback how to remove a new key, which a server may be unable
// to tell from an overwritten one. It only explains the keys whose history a TTL has removed.
func (c trimCauses) suggestDelete(env *cli.Env, err error) error {
	if n := len(c.rolledUp); n > 0 {
		keys := ui.Count(n, "key")
		if n == 1 {
			keys = ui.Quoted(c.rolledUp[0])
		}
		err = failure.Hint(err, "The history of %s begins with a write with a TTL, which on a server removes the older revisions of its key.", keys)
	}
	if len(c.mayBeNew) == 0 {
		return err
	}
	key := "<key>"
	if len(c.mayBeNew) == 1 {
		key = c.mayBeNew[0]
	}
	return failure.Hint(err, "A server does not always record that a key was new. If it was: %s", writingLine(env, []string{"del", env.Bucket, key}))
}

// suggestHistory adds to an error how to keep what the rollback may have lacked: delete markers, and
// more revisions unless the bucket keeps that many. Those help only a key whose history is full.
func (c trimCauses) suggestHistory(env *cli.Env, err error, cfg kv.Config, history uint8) error {
	if cfg.DeleteMarkerTTL > 0 {
		err = failure.Hint(err, "A deleted key loses its history after %v. To keep it longer from now on: %s",
			cfg.DeleteMarkerTTL, env.CommandLine([]string{"edit", env.Bucket}, "--delete-marker-ttl", "<duration>"))
	}
	if cfg.History >= history || !c.isShallow {
		return err
	}
	return failure.Hint(err, "To keep older values from now on: %s", env.CommandLine([]string{"edit", env.Bucket}, "--history", fmt.Sprint(history)))
}
