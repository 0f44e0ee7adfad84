package ui

import (
	"regexp"
	"strings"

	humanize "github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"github.com/revkv/kv/internal/base/shell"
)

// placeholder matches the words that the user has to replace.
var placeholder = regexp.MustCompile(`^<(?:bucket|value|size|duration|backup|new-directory|token|password|secret)>$`)

// Quoted joins arguments, with the quotes that a shell needs.
func Quoted(args ...string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = arg
		if !placeholder.MatchString(arg) {
			words[i] = shell.Quote(arg)
		}
	}
	return strings.Join(words, " ")
}

// Count returns a number with its noun.
func Count(n int, noun string) string { return english.Plural(n, noun, noun+"s") }

// Names lists the first few names, and counts the others.
func Names(names []string) string {
	const maxShown = 5
	if len(names) <= maxShown {
		return strings.Join(names, ", ")
	}
	return strings.Join(names[:maxShown], ", ") + ", and " + Count(len(names)-maxShown, "other")
}

// Size formats a number of bytes. A negative one is no limit.
func Size(bytes int64) string {
	if bytes < 0 {
		return "unlimited"
	}
	return humanize.IBytes(uint64(bytes))
}

// Converted applies convert to each element of a list. The result is never nil, which JSON would
// encode as null.
func Converted[From, To any](list []From, convert func(From) To) []To {
	out := make([]To, len(list))
	for i, element := range list {
		out[i] = convert(element)
	}
	return out
}
