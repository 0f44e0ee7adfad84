package main

import (
	_ "embed"
	"strings"

	"github.com/spf13/cobra"
)

var (
	//go:embed help/copies.txt
	copiesHelp string
	//go:embed help/edits.txt
	editsHelp string
	//go:embed help/formats.txt
	formatsHelp string
	//go:embed help/limits.txt
	limitsHelp string
	//go:embed help/locking.txt
	lockingHelp string
	//go:embed help/servers.txt
	serversHelp string
	//go:embed help/times.txt
	timesHelp string
)

// helpTopics are the reference texts that are too long for the help of one command, or concern
// several. The first line of a text is its title.
var helpTopics = map[string]string{
	"copies":  copiesHelp,
	"edits":   editsHelp,
	"formats": formatsHelp,
	"limits":  limitsHelp,
	"locking": lockingHelp,
	"servers": serversHelp,
	"times":   timesHelp,
}

// addHelpTopics adds the topics below "kv help". Below the root, a mistyped command such as
// "kv locking" would show a topic and succeed.
func addHelpTopics(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	for name, text := range helpTopics {
		title, _, _ := strings.Cut(text, "\n")
		help.AddCommand(&cobra.Command{Use: name, Short: title, Long: text})
	}
}
