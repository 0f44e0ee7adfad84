package ui

import "slices"

// CommandLine returns a command line to recommend in a message. The words are a command and its
// arguments. They are separate from the flags, because "--force" is a valid key or bucket name:
// such an argument follows "--" in the result.
func CommandLine(words []string, flags ...string) string {
	return SeparatedLine(words, flags, len(words))
}

// SeparatedLine is [CommandLine] for a command whose words from the index separator on must follow
// "--".
func SeparatedLine(words, flags []string, separator int) string {
	for i, word := range words {
		if i == separator || len(word) > 1 && word[0] == '-' {
			return "kv " + Quoted(slices.Concat(words[:i], flags, []string{"--"}, words[i:])...)
		}
	}
	return "kv " + Quoted(slices.Concat(words, flags)...)
}
