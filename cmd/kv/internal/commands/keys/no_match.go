package keys

import (
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// hadNoMatch reports whether no key with a value matched a pattern and --prefix in a past state.
func hadNoMatch(env *cli.Env, then cli.PastState, pattern string) bool {
	for _, err := range then.EntriesAt(env.Ctx, pattern, then.Revision, kv.Prefix(env.Prefix), kv.MetaOnly(), kv.Limit(1)) {
		if err == nil {
			return false
		}
	}
	return true
}

// noteNoMatch says that two states are equal only because the pattern or --prefix selects no key.
// The user may have mistyped a key, or named a folder.
func noteNoMatch(env *cli.Env, pattern string) {
	switch {
	case pattern == ">" && env.Prefix == "":
	case pattern == ">":
		env.UI.Remarkf("Note: no key begins with %s in either state.", ui.Quoted(env.Prefix))
	case env.Prefix != "":
		env.UI.Remarkf("Note: no key matches %s and begins with %s in either state.", ui.Quoted(pattern), ui.Quoted(env.Prefix))
	default:
		env.UI.Remarkf("Note: no key matches %s in either state.", ui.Quoted(pattern))
		suggestFolder(env, pattern)
	}
}

// suggestFolder prints the running command for the keys below a name, as "kv ls" does.
func suggestFolder(env *cli.Env, name string) {
	var flags []string
	if env.Force { // the command must not change a whole folder without a preview
		flags = append(flags, "--dry-run")
	}
	if from := env.GivenFlags("from"); from != nil && env.GivenFlags("at") == nil && copies.KindOf(from[len(from)-1]) == copies.Repository {
		flags = append(flags, "--at", "now") // a rollback of several keys needs it
	}
	switch {
	case kv.CheckKey(name) != nil:
	case !strings.HasSuffix(name, "/"):
		env.UI.Remarkf("For the keys below it: %s", env.CorrectedLine([]string{env.Bucket, name + ".>"}, flags...))
	case env.Words[0] == "revert": // diff has no --prefix
		env.UI.Remarkf("For the keys below it: %s", env.CorrectedLine([]string{env.Bucket}, append(flags, "--prefix", name)...))
	}
}
