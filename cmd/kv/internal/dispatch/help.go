package dispatch

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// AllTopics returns the help topics of the program and of its subjects.
func (p Program) AllTopics() map[string]string {
	topics := map[string]string{}
	maps.Copy(topics, p.Topics)
	for _, group := range p.Groups {
		for _, subject := range group.Subjects {
			maps.Copy(topics, subject.Topics)
		}
	}
	return topics
}

// addHelpTopics adds the topics below "kv help". Below the root, a mistyped command such as
// "kv locking" would show a topic and succeed.
func addHelpTopics(root *cobra.Command, topics map[string]string) {
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	for name, text := range topics {
		title, _, _ := strings.Cut(text, "\n")
		help.AddCommand(&cobra.Command{Use: name, Short: title, Long: text})
	}
}

// directoryFlags are the global flags for a directory. All others are for a server.
var directoryFlags = []string{"dir", "key-file", "wait"}

func init() {
	cobra.AddTemplateFunc("serverFlags", serverFlags)
	cobra.AddTemplateFunc("withoutServerFlags", withoutServerFlags)
}

// groupServerFlags keeps the flags for a server from burying --dir. The usage of the root lists them
// in its last section, and that of a command only refers to them.
func groupServerFlags(root *cobra.Command) {
	const (
		afterFlags = "{{if .HasHelpSubCommands}}"
		reference  = `"kv help" lists --server and the other flags for a server.`
	)
	list := fmt.Sprintf("Server Flags:\n{{(serverFlags .).FlagUsagesWrapped %d | trimTrailingWhitespaces}}", HelpWidth)
	section := "{{if (serverFlags .).HasAvailableFlags}}\n\n{{if .HasParent}}" + reference + "{{else}}" + list + "{{end}}{{end}}"
	root.SetUsageTemplate(strings.NewReplacer(
		"{{.LocalFlags.", "{{(withoutServerFlags . .LocalFlags).",
		"{{.InheritedFlags.", "{{(withoutServerFlags . .InheritedFlags).",
		afterFlags, section+afterFlags,
	).Replace(root.UsageTemplate()))
}

// serverFlags returns the global flags for a server, except those that cmd redefines.
func serverFlags(cmd *cobra.Command) *pflag.FlagSet {
	return filterFlags(cmd.Root().PersistentFlags(), func(f *pflag.Flag) bool {
		return cmd.Flag(f.Name) == f && !slices.Contains(directoryFlags, f.Name)
	})
}

func withoutServerFlags(cmd *cobra.Command, flags *pflag.FlagSet) *pflag.FlagSet {
	server := serverFlags(cmd)
	return filterFlags(flags, func(f *pflag.Flag) bool { return server.Lookup(f.Name) == nil })
}

// filterFlags returns copies of some flags for the usage. It hides the method IsBoolFlag of a
// switch, for which pflag would append [=true|false].
func filterFlags(flags *pflag.FlagSet, keep func(*pflag.Flag) bool) *pflag.FlagSet {
	kept := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		shown := *f
		if f.Value.Type() == "bool" {
			shown.Value = struct{ pflag.Value }{f.Value}
		}
		if keep(f) {
			kept.AddFlag(&shown)
		}
	})
	return kept
}

// rejectUnknownTopics makes "kv help" and "kv completion" fail if they do not know their argument.
func rejectUnknownTopics(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Args = func(_ *cobra.Command, args []string) error {
		_, _, err := root.Find(args)
		return err
	}
	completion, _, _ := root.Find([]string{"completion"})
	completion.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
}

// HelpWidth is the width of a standard terminal, which every help text fits.
const HelpWidth = 80
