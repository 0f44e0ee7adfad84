package main

import (
	_ "embed"
	"strings"

	"github.com/spf13/cobra"
)

var (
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
)

// addHelpTopics adds the reference texts that are too long for the help of one command, or concern
// several. The first line of a text is its title. Cobra lists a command that cannot run as a topic.
func addHelpTopics(root *cobra.Command) {
	for name, text := range map[string]string{
		"edits":   editsHelp,
		"formats": formatsHelp,
		"limits":  limitsHelp,
		"locking": lockingHelp,
		"servers": serversHelp,
	} {
		title, _, _ := strings.Cut(text, "\n")
		root.AddCommand(&cobra.Command{Use: name, Short: title, Long: text})
	}
}
