package dispatch

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// timeFlags are the names of the flags that take a moment.
var timeFlags = []string{"at", "since", "until"}

// capitalM matches the unit that is a minute in a moment, but 30 days in a duration.
var capitalM = regexp.MustCompile(`[\d.] *M(\d|\b)`)

// noteTimes points out times that are valid, but probably not what the user means. Without a note,
// a rollback to such a time would only report that nothing is different.
func noteTimes(env *cli.Env) {
	noteMinutes(env)
	noteUnknownZone(env)
	for _, name := range timeFlags {
		noteFuture(env, name)
	}
}

// noteUnknownZone says that a local time is read as UTC, if TZ names another zone.
func noteUnknownZone(env *cli.Env) {
	zone := os.Getenv("TZ")
	if slices.ContainsFunc(env.GivenFlags(timeFlags...), moment.IsLocal) && moment.IsUnknownZone(zone, time.Local) {
		env.UI.Remarkf("Note: the time zone TZ=%s cannot be loaded, so times are read and shown as UTC. "+
			"Set TZ to a name such as Europe/Berlin, or end the time with an offset such as +02:00.", ui.Quoted(zone))
	}
}

// noteFuture prints a note if the time of a flag is in the future.
func noteFuture(env *cli.Env, name string) {
	given := env.GivenFlags(name)
	if len(given) == 0 {
		return
	}
	text := given[len(given)-1] // the last value of a repeated flag counts
	if now := time.Now(); moment.IsFuture(text, now) {
		env.UI.Remarkf("Note: --%s %s is in the future: it is now %s. %s",
			name, ui.Quoted(text), now.Format(time.DateTime+" MST"), moment.FutureHint)
	}
}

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
