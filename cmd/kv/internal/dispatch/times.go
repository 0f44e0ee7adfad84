package dispatch

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// timeFlags are the names of the flags that take a moment.
var timeFlags = []string{"at", "since", "until"}

// capitalM matches the unit that is a minute in a moment, but 30 days in a duration.
var capitalM = regexp.MustCompile(`[\d.] *M(\d|\b)`)

// noteMinutes says how a time with the unit M is read.
func noteMinutes(env *cli.Env) {
	if given := env.GivenFlags(timeFlags...); slices.ContainsFunc(given, capitalM.MatchString) {
		env.UI.Remarkf("Note: M means minutes in %s. For a month, write 30d.", ui.Quoted(given...))
	}
}

// explainSplitTime replaces the error of checkArguments if the shell has split a time into several
// words. If the arguments are valid, it only prints a note, because such a word can be a key.
func explainSplitTime(c *cli.Command, args []string, err error) error {
	line := joinTime(c.Env.Line)
	joined := len(c.Env.Line) - len(line)
	remaining := len(args) - joined
	if joined == 0 || remaining < 0 || checkCount(c, args[:remaining]) != nil {
		return err
	}
	advice := "a time with spaces needs quotes: kv " + ui.Quoted(line...)
	if err != nil {
		return errors.New(advice)
	}
	c.Env.UI.Remarkf("Note: %s", advice)
	return nil
}

// joinTime returns a command line in which the longest time after each time flag is one word.
func joinTime(line []string) []string {
	start := slices.IndexFunc(line, func(word string) bool {
		flag, _, _ := strings.Cut(word, "=")
		name, isFlag := strings.CutPrefix(flag, "--")
		return isFlag && slices.Contains(timeFlags, name)
	})
	if start < 0 || slices.Contains(line[:start], "--") {
		return line
	}
	if !strings.Contains(line[start], "=") {
		start++
	}
	for end := len(line); end > start+1; end-- {
		word := strings.Join(line[start:end], " ")
		value := word[strings.Index(line[start], "=")+1:]
		if _, err := cli.ParseMoment(value); err == nil {
			return slices.Concat(line[:start], []string{word}, joinTime(line[end:]))
		}
	}
	next := min(start+1, len(line))
	return slices.Concat(line[:next], joinTime(line[next:]))
}
