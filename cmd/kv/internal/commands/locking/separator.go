package locking

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// protectCommandFlags makes checkSeparator also apply if parsing stops early: at an unknown flag,
// and at --help, which would exit with status 0 without running the command.
func protectCommandFlags(c *cli.Command) {
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return cmp.Or(checkSeparator(c), err) })
	c.InitDefaultHelpFlag()
	help := c.Flags().Lookup("help")
	help.Value = checkedValue{help.Value, func() error { return checkSeparator(c) }}
}

// A checkedValue is a flag that can be set only if check succeeds.
type checkedValue struct {
	pflag.Value
	check func() error
}

func (v checkedValue) Set(text string) error {
	if err := v.check(); err != nil {
		return err
	}
	return v.Value.Set(text)
}

// checkSeparator rejects a command that has flags but no "--" before it. Both programs can have a
// flag of the same name, and a wrong guess would run the command differently or lock another key.
func checkSeparator(c *cli.Command) error {
	const commandPosition = 3 // after "lock", the bucket and the key
	line := c.Env.Line
	position := 0
	for i := 0; i < len(line) && line[i] != "--"; i++ {
		switch {
		case isFlagWord(line[i]) && takesNextWord(c, line[i]):
			i++
		case isFlagWord(line[i]):
		case position < commandPosition:
			position++
		case isSeparatedProgram(line[i:]):
			return nil
		case slices.ContainsFunc(line[i:], isFlagWord):
			return separatorError(c, line[:i], line[i:])
		default:
			return nil
		}
	}
	return nil
}

// separatorError suggests a line for each reading of a command with flags.
func separatorError(c *cli.Command, before, command []string) error {
	const problem = "a command with flags needs -- before it"
	line := func(flags, command []string) string {
		return "kv " + ui.Quoted(slices.Concat(before, flags, []string{"--"}, command)...)
	}
	own, rest := splitOwnFlags(c, command)
	if len(own) == 0 {
		return fmt.Errorf("%s, and the flags of kv come first: %s", problem, line(nil, command))
	}
	return fmt.Errorf("%s. If all flags are for the command: %s\nIf %s is for kv lock: %s",
		problem, line(nil, command), ui.Quoted(own...), line(own, rest))
}

// splitOwnFlags separates the flags that c also has, with their values, from the words of a command.
func splitOwnFlags(c *cli.Command, words []string) (own, rest []string) {
	for len(words) > 0 && words[0] != "--" {
		n := 1
		if takesNextWord(c, words[0]) {
			n++
		}
		if n > len(words) {
			break
		}
		name, _, _ := strings.Cut(words[0], "=")
		if flag := flagOf(c, name); flag != nil && flag.Name != "help" {
			own = append(own, words[:n]...)
		} else {
			rest = append(rest, words[:n]...)
		}
		words = words[n:]
	}
	return own, append(rest, words...)
}

// isSeparatedProgram reports whether "--" stands between a program and its flags, as in "ls -- -l".
// Anywhere else it is probably an argument of the command, as in "git log -- file".
func isSeparatedProgram(command []string) bool {
	return len(command) > 2 && command[1] == "--" && isFlagWord(command[2])
}

func isFlagWord(word string) bool { return len(word) > 1 && word[0] == '-' }

// takesNextWord reports whether a word is a flag whose value is the next word.
func takesNextWord(c *cli.Command, word string) bool {
	flag := flagOf(c, word)
	return flag != nil && flag.NoOptDefVal == ""
}

// flagOf returns the flag that a word names, or nil.
func flagOf(c *cli.Command, word string) *pflag.Flag {
	if name, long := strings.CutPrefix(word, "--"); long {
		return c.Flags().Lookup(name)
	}
	if isFlagWord(word) && len(word) == len("-s") {
		return c.Flags().ShorthandLookup(word[1:])
	}
	return nil
}
