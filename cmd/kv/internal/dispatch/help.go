package dispatch

import (
	"maps"
	"strings"

	"github.com/spf13/cobra"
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
