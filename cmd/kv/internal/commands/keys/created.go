package keys

import (
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// This file formats the time of a revision so that --at selects that revision of its key. A time in
// whole seconds stands for the end of its second, so it gets nanoseconds if a later revision is in
// that second. The present time plays no part, so scripts can compare two listings of one history.

// createdText formats the time of an entry. Next is the time of the following revision, or zero.
func createdText(e kv.Entry, next time.Time) string {
	if isSameSecond(e.Created, next) {
		return ui.ExactTime(e.Created)
	}
	return ui.Time(e.Created)
}

func isSameSecond(a, b time.Time) bool { return a.Unix() == b.Unix() }

// createdOfRevision is createdText for a single entry. It looks up the next revision of the key.
func createdOfRevision(env *cli.Env, b backend.Bucket, e kv.Entry) string {
	next, err := b.SupersededAt(env.Ctx, e)
	if err != nil { // the exact time is always right
		return ui.ExactTime(e.Created)
	}
	return createdText(e, next)
}
