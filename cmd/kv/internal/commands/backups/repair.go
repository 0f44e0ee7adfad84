package backups

import (
	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/explain"
)

func repair(env *cli.Env, c *cli.Command) {
	c.Use = "repair <new-directory>"
	c.Short = "Copy everything that is intact to a new directory"
	c.Long = `Copy everything that is intact to a new directory. The corrupt directory is not
changed, and is locked during the copy.

The report lists the corruption, and the buckets in the new directory. The exit
status is 0 even if revisions are lost.`
	c.Example = "  kv repair --dir /var/lib/app/buckets /var/lib/app/repaired"
	c.AddFlags("json")
	c.Run = func(args []string) error {
		dir, err := env.DatabaseDir(cli.Writing) // Repair locks it
		if err != nil {
			return err
		}
		unfinished := explain.IsInterruptedRestore(dir)
		report, err := kv.Repair(env.Ctx, dir, args[0], env.UI.Progress("repair", 0).Set)
		if err != nil {
			return err
		}
		if unfinished {
			env.UI.Remarkf("Warning: %s may be from an interrupted restore or repair. If so, the copy lacks buckets "+
				"that this report cannot name: run that command again instead.", dir)
		}
		return showReport(env, report, nil)
	}
}
