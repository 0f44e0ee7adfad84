package keys

import (
	"bytes"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/contrast"
	"github.com/revkv/kv/cmd/kv/internal/rollback"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/kvjson"
)

// showPlan previews the rollback to a state, such as "revision 5".
func showPlan(env *cli.Env, plan revertPlan, target string, dryRun bool) error {
	if err := showChanges(env, plan, target); err != nil {
		return err
	}
	switch {
	case len(plan.spared) > 0:
		slices.Sort(plan.spared)
		env.UI.Remarkf("Left out by --except: %s", ui.Names(ui.Converted(plan.spared, func(key string) string { return ui.Quoted(key) })))
	case len(plan.Changes) > 0 && env.GivenFlags("except") != nil: // it may be mistyped
		env.UI.Remarkf("Note: --except matches none of the keys that differ.")
	}
	if dryRun || !env.Force { // otherwise the note of the write follows at once
		noteCopiedHeaders(env, plan.Changes)
	}
	return nil
}

// noteCopiedHeaders names the headers that a rollback will copy, because they can name the wrong
// author.
func noteCopiedHeaders(env *cli.Env, changes []kv.Change) {
	names := rollback.CopiedHeaders(changes, env.Stamp.Given)
	if len(names) == 0 {
		return
	}
	replacer := "The flag --header replaces them."
	if !env.OnServer() && backend.IsShared(env.Ctx, env.Where()) {
		replacer = "The flag --header replaces them, and so can the program that shares the directory."
	}
	env.UI.Remarkf("Note: headers will be copied from earlier revisions: %s. %s", ui.Names(names), replacer)
}

// A changeDocument is a change in the output of --json.
type changeDocument struct {
	Now     kvjson.Entry  `json:"now"`
	Becomes *kvjson.Entry `json:"becomes"` // null if the key is deleted
}

func changeOf(c kv.Change) changeDocument {
	if c.Before.Operation != kv.Put {
		return changeDocument{Now: kvjson.New(c.Now)}
	}
	return changeDocument{Now: kvjson.New(c.Now), Becomes: new(kvjson.New(c.Before))}
}

// showChanges prints the changes of a plan as a table, or as JSON.
func showChanges(env *cli.Env, plan revertPlan, target string) error {
	const maxShown = 100
	if env.JSON {
		return env.UI.JSON(ui.Converted(plan.Changes, changeOf))
	}
	shown := plan.Changes[:min(len(plan.Changes), maxShown)]
	keyWidth := len("Key")
	for _, c := range shown {
		keyWidth = max(keyWidth, len(c.Now.Key))
	}
	width := env.UI.ShareWidth(2, keyWidth)
	table := env.UI.NewTable("Back to "+target, "Key", "Now", "Becomes")
	for _, c := range shown {
		now, becomes := contrast.Cells(c.Now.Value, c.Before.Value, width)
		if c.Now.Operation == kv.Put && bytes.Equal(c.Now.Value, c.Before.Value) {
			becomes = sameValueText(c, plan.Status.Config)
		}
		table.Add(c.Now.Key, stateText(c.Now, now), stateText(c.Before, becomes))
	}
	table.ShowOf(len(plan.Changes))
	return nil
}

// sameValueText says why a preview lists a key whose value stays.
func sameValueText(c kv.Change, cfg kv.Config) string {
	switch {
	case backend.OwnDeadline(c.Before, cfg).Equal(backend.OwnDeadline(c.Now, cfg)):
		return "(only headers differ)"
	case backend.SameHeaders(c.Before.Headers, c.Now.Headers):
		return "(only TTL differs)"
	}
	return "(only headers and TTL differ)"
}

// stateText returns the cell of an entry in a preview, given the text of its value.
func stateText(e kv.Entry, value string) string {
	if e.Operation != kv.Put {
		return "(deleted)"
	}
	return value
}
