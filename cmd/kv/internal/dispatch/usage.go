package dispatch

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// exclusiveFlags matches the error of cobra for mutually exclusive flags.
var exclusiveFlags = regexp.MustCompile(`\[([^\]]+)\] were all set$`)

// explainUsage adds a suggestion to an error of cobra.
func (p Program) explainUsage(cmd *cobra.Command, args []string, err error) error {
	switch text := err.Error(); {
	case strings.HasPrefix(text, "unknown command"):
		return p.unknownCommand(cmd.Root(), args, err)
	case strings.HasPrefix(text, "unknown shorthand flag"), strings.HasPrefix(text, "bad flag syntax"):
		text, _, _ = strings.Cut(text, "=") // as in -password=secret
		return unknownFlag(cmd, "", fmt.Errorf("%s; put -- before an argument that begins with -", text))
	case strings.HasPrefix(text, "unknown flag"):
		return unknownFlag(cmd, strings.TrimPrefix(text, "unknown flag: --"), err)
	case exclusiveFlags.MatchString(text):
		names := strings.Fields(exclusiveFlags.FindStringSubmatch(text)[1])
		return fmt.Errorf("--%s cannot be used together", strings.Join(names, " and --"))
	}
	return err
}

// unknownFlag adds the flags of a command to an error, and other commands that have the unknown flag.
func unknownFlag(cmd *cobra.Command, flag string, err error) error {
	if !cmd.HasParent() {
		return failure.Hint(err, "Flags of a command come after it: kv ls --json")
	}
	var names, others []string
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" && !f.Hidden {
			names = append(names, "--"+f.Name)
		}
	})
	if len(names) > 0 {
		err = failure.Hint(err, "%s has %s.", cmd.CommandPath(), strings.Join(names, ", "))
	}
	for _, other := range cmd.Parent().Commands() {
		if other.Flags().Lookup(flag) != nil {
			others = append(others, other.Name())
		}
	}
	if len(others) > 0 {
		err = failure.Hint(err, "Commands with --%s: %s", flag, strings.Join(others, ", "))
	}
	return err
}

// unknownCommand adds the command that was probably meant to the error of an unknown one.
func (p Program) unknownCommand(root *cobra.Command, args []string, err error) error {
	text, similar, _ := strings.Cut(err.Error(), "\n")
	at := slices.IndexFunc(args, func(word string) bool {
		cmd, _, err := root.Find([]string{word})
		return err == nil && cmd != root
	})
	prefixed := at > 0 && !slices.ContainsFunc(args[:at], func(word string) bool {
		return !slices.Contains([]string{"nats", "kv", "bucket", "buckets", "key", "keys"}, word)
	})
	var meant strings.Builder // the commands that have this synonym
	for _, cmd := range root.Commands() {
		if slices.Contains(p.Synonyms[cmd.Name()], strings.ToLower(args[0])) {
			meant.WriteString("\t" + cmd.Name() + "\n")
		}
	}
	switch {
	case prefixed: // as in other programs: "nats kv get", "bucket add"
		return fmt.Errorf("%s\nThe command is the first word: kv %s", text, ui.Quoted(args[at:]...))
	case at == 1:
		return fmt.Errorf("%s\nThe command comes first: kv %s", text, ui.Quoted(append([]string{args[1], args[0]}, args[2:]...)...))
	case args[0] == "version":
		return fmt.Errorf("%s\nTo see the version: kv --version", text)
	case meant.Len() > 0:
		return fmt.Errorf("%s\n\nDid you mean this?\n%s", text, meant.String())
	case similar == "":
		return failure.Hint(err, `"kv help" lists all commands.`)
	}
	return err
}
