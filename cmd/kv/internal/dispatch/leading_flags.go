package dispatch

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// commandFirst moves the command before the flags that precede it. Cobra assumes that such a flag
// takes a value unless it is global, and would read "--json get b k" as the command "b".
func commandFirst(root *cobra.Command, args []string) []string {
	for i, word := range args {
		cmd, _, err := root.Find([]string{word})
		if err == nil && cmd != root && areFlags(cmd, args[:i]) {
			return slices.Concat([]string{word}, args[:i], args[i+1:])
		}
	}
	return args
}

// areFlags reports whether words are flags with all their values. A flag of another command counts
// too, so that cmd rejects it by name.
func areFlags(cmd *cobra.Command, words []string) bool {
	for len(words) > 0 {
		name, _, hasValue := strings.Cut(words[0], "=")
		flag := findFlag(cmd, name)
		if flag == nil {
			flag = findForeignFlag(cmd.Root(), name)
		}
		length := 1
		if flag != nil && flag.NoOptDefVal == "" && !hasValue {
			length = 2
		}
		if flag == nil || length > len(words) {
			return false
		}
		words = words[length:]
	}
	return true
}

// findFlag returns the flag of a command that is written as --name or -n, or nil.
func findFlag(cmd *cobra.Command, word string) (found *pflag.Flag) {
	match := func(f *pflag.Flag) {
		if word == "--"+f.Name || f.Shorthand != "" && word == "-"+f.Shorthand {
			found = f
		}
	}
	cmd.InheritedFlags().VisitAll(match)
	cmd.LocalFlags().VisitAll(match)
	return found
}

// findForeignFlag is findFlag for all commands. It prefers a flag that takes a value, because the
// next word may be that value.
func findForeignFlag(root *cobra.Command, word string) (found *pflag.Flag) {
	for _, cmd := range root.Commands() {
		if f := findFlag(cmd, word); f != nil && (found == nil || f.NoOptDefVal == "") {
			found = f
		}
	}
	return found
}
