package loss

import (
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// Note prints the findings and, after a loss, the command that repairs it. It prints nothing if the
// database was never replaced.
func (r *Report) Note() {
	if r.Replaced.IsZero() {
		return
	}
	r.Describe()
	switch {
	case r.Err != nil:
		r.env.UI.Remarkf("Warning: the database was replaced after %s, and the search for missing keys has failed: %v", ui.ExactTime(r.Replaced), r.Err)
	case len(r.Losses) > 0:
		r.advise()
	case r.Undecided.IsZero():
		r.env.UI.Remarkf("Note: the database was replaced after %s, as by a move, a restore, or a loss that has been repaired. "+
			"The later points have the state since then.", ui.ExactTime(r.Replaced))
	}
}

// Describe prints the losses and the doubts, without advice.
func (r *Report) Describe() {
	if !r.Undecided.IsZero() {
		r.env.UI.Remarkf("Note: the database was replaced after %s, and too few points remain to tell whether keys are missing since. "+
			"If some are, \"kv revert --from\" restores them from the point of that time.", ui.ExactTime(r.Undecided))
	}
	if len(r.deleted) > 0 {
		r.env.UI.Remarkf("Note: a refill skips each bucket that was deleted since the loss, before its keys were restored: %s. "+
			"To get those keys, create the bucket again, and let the backup save a point.", ui.Names(r.deleted))
	}
	for _, l := range r.Losses {
		l.describe(r.env.UI)
	}
}

func (l *Loss) describe(screen *ui.Screen) {
	var names []string
	keys := 0
	for _, b := range l.Buckets {
		if b.IsLost() {
			names = append(names, b.Name)
			keys += len(b.Missing)
		}
	}
	screen.Remarkf("Warning: the database came back empty after its point of %s. All later points lack %s in %s: %s",
		ui.ExactTime(l.Point.Time), ui.Count(keys, "key"), ui.Count(len(names), "bucket"), ui.Names(names))
	if complete := l.CompleteAt(""); complete.Before(l.Point.Time) {
		screen.Remarkf("That point was saved during an outage, and has all writes up to %s.", ui.ExactTime(complete))
	}
	if l.IsUncertain {
		screen.Remarkf("Some points since then are gone, so these keys may have been deleted on purpose. " +
			"If this loss was repaired before, do not repair it again.")
	}
}

// advise prints the command last, on a line of its own.
func (r *Report) advise() {
	env := r.env
	env.UI.Remarkf("--at %s selects the state before the loss. Keep the points up to that time until it is repaired.",
		ui.Quoted(ui.ExactTime(r.Losses[0].CompleteAt(""))))
	const purpose = "To restore the missing keys, and keep all later writes"
	isOfServer := r.Losses[0].isOfServer
	if env.OnServer() || !isOfServer && env.DirKind() == copies.Database && copies.IsDatabase(env.Where()) {
		env.UI.Remarkf("%s in %s: %s", purpose, env.Where(), env.CommandLine("refill", r.name))
		return
	}
	flag := "--dir or --server"
	if isOfServer {
		flag = "--server"
	}
	env.UI.Remarkf("%s, add the %s of the database to: %s", purpose, flag, cli.PlainLine([]string{"refill", r.name}, nil))
}
