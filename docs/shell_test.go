package docs_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

var (
	shellBlock = regexp.MustCompile("(?ms)^ *```(?:sh|bash|zsh|shell)\n(.*?)^ *```$")
	// promptLine matches a command in a transcript.
	promptLine = regexp.MustCompile(`(?m)^ *\$ (.*)`)
	// commentedCommand matches a command in a doc comment.
	commentedCommand = regexp.MustCompile(`(?m)^//\t((?:go|kv|curl|nats) [a-z-]+ .*)`)
	quotedText       = regexp.MustCompile(`'[^']*'|"(?:[^"\\]|\\.)*"|\\.|\$\?`)
	// specialToZsh matches a comment, which an interactive zsh takes for arguments, and a wildcard,
	// which it rejects unless a file matches.
	specialToZsh = regexp.MustCompile(`(?m)^.*((^|[ \t])#|[*?]|\S\[).*$`)
)

// zsh is the shell of macOS.
func TestCommandsCanBePastedIntoZsh(t *testing.T) {
	check := func(file string, holders ...*regexp.Regexp) {
		text := string(document(t, file))
		for _, holder := range holders {
			for _, match := range holder.FindAllStringSubmatch(text, -1) {
				lines := specialToZsh.FindAllString(quotedText.ReplaceAllString(match[1], "''"), -1)
				assert.Empty(t, lines, "%s: move comments into the text, and quote wildcards", file)
			}
		}
	}
	for _, page := range filesOf(t, "*.md") {
		check(page, shellBlock, promptLine)
	}
	for _, source := range filesOf(t, "*.go") {
		if !strings.HasSuffix(source, "_test.go") {
			check(source, commentedCommand)
		}
	}
}
