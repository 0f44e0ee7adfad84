package dispatch

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// valueMark hides an argument such as -----BEGIN from pflag, which would reject it as an invalid
// flag. Real arguments cannot contain this character.
const valueMark = "\x00"

// markValues returns args with valueMark before each argument that starts with three dashes.
func markValues(root *cobra.Command, args []string) []string {
	cmd, _, _ := root.Find(args) // the root, if there is no such command
	args = slices.Clone(args)
	for i := 1; i < len(args) && args[i-1] != "--"; i++ {
		name, isFlag := strings.CutPrefix(args[i-1], "--")
		flag := cmd.Flag(name)
		isFlagValue := isFlag && flag != nil && flag.NoOptDefVal == ""
		if !isFlagValue && strings.HasPrefix(args[i], "---") {
			args[i] = valueMark + args[i]
		}
	}
	return args
}

// checkArguments removes value marks, parses revisions, and reports missing or surplus arguments.
func checkArguments(c *cli.Command, args []string) error {
	for i := range args {
		args[i] = strings.TrimPrefix(args[i], valueMark)
	}
	if c.Precheck != nil {
		if err := c.Precheck(args); err != nil {
			return err
		}
	}
	for i := range args {
		if c.ArgumentName(i) == "revision" {
			revision, err := cli.ParseRevision(args[i])
			if err != nil {
				return err
			}
			c.Revisions = append(c.Revisions, revision)
		}
	}
	return checkCount(c, args)
}

// checkCount reports missing or surplus arguments.
func checkCount(c *cli.Command, args []string) error {
	names := c.Arguments()
	switch {
	case len(args) < len(names) && !strings.HasPrefix(names[len(args)], "["):
		return fmt.Errorf("%s is missing", strings.TrimSuffix(names[len(args)], "..."))
	case len(args) <= len(names), strings.HasSuffix(c.Use, "..."):
		return nil
	}
	surplus := args[len(names)]
	advice := "a value with spaces needs quotes"
	switch {
	case paths.IsDirectory(surplus):
		advice = "for the directory of the buckets: --dir " + ui.Quoted(surplus)
	case c.Flag("revision") != nil && !strings.Contains(c.Use, "<revision>"):
		advice = "for a revision: --revision 7"
	case c.Flag("listen") != nil:
		advice = "for an address: --listen 127.0.0.1:8080"
	case paths.Exists(surplus):
		advice = "the command takes one file"
	}
	return fmt.Errorf("%s is one argument too many; %s", ui.Quoted(surplus), advice)
}
