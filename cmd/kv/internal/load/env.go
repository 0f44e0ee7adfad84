package load

import (
	"errors"
	"io"
	"regexp"
	"strings"
)

// Libraries for .env files replace $NAME, as a shell does, or cut COLOR=#fff at the #. Values are kept here
// as "docker run --env-file" keeps them, but without quotes and comments.

var (
	// assignment matches a variable: export, the name, the value if it is in quotes, and the rest of the line.
	assignment = regexp.MustCompile("^[ \t]*(export[ \t]+)?([^\\s=#\"']+)[ \t]*=[ \t]*(?s:(\"(?:[^\"\\\\]|\\\\.)*\"|'[^']*'|`[^`]*`))?(.*)\n?")
	// between matches blank lines and comments.
	between = regexp.MustCompile(`^(?:\s*(?:#.*)?(?:\n|$))+`)
	// variables matches a file with nothing but variables and comments.
	variables = regexp.MustCompile("^(?:\\s*(?:#.*)?(?:\n|$)|\\s*(?:export\\s+)?[\\w.-]+[ \t]*=[ \t]*(?:\"(?:[^\"\\\\]|\\\\.)*(?:\"|$)|`[^`]*(?:`|$)|'[^']*(?:'|$))?.*(?:\n|$))+$")
	// several matches a value with another variable.
	several = regexp.MustCompile(`\s[A-Za-z_]\w*=`)
	// reference matches a variable in a value.
	reference = regexp.MustCompile(`\$\{[A-Za-z_]\w*\}`)
	// comment matches the end of a line that is a comment. In "COLOR=#fff" there is none.
	comment = regexp.MustCompile(`^#(\s.*)?$|\s+#.*$`)
)

// env reads a .env file.
func (f *File) env(text *text) error {
	content, err := io.ReadAll(text)
	if errors.Is(err, errTooLong) {
		return lineErrorf(1, "a .env file has at most %d MiB", MaxValue>>20)
	}
	if err != nil {
		return err
	}
	for rest, line := string(content), 1; rest != ""; {
		read := between.FindString(rest)
		if read == "" {
			if read, err = f.assign(line, rest); err != nil {
				return err
			}
		}
		rest, line = rest[len(read):], line+strings.Count(read, "\n")
	}
	return nil
}

// assign passes on the variable at the beginning of a text, and returns its lines.
func (f *File) assign(line int, text string) (string, error) {
	parts := assignment.FindStringSubmatch(text)
	if parts == nil {
		text, _, _ = strings.Cut(text, "\n")
		return "", lineErrorf(line, "%s is not NAME=value", quote(text))
	}
	export, name, quoted, value := parts[1], parts[2], parts[3], strings.TrimSpace(comment.ReplaceAllString(parts[4], ""))
	switch {
	case quoted != "" && value != "" && value[0] != '#':
		return "", lineErrorf(line, "%s follows the quoted value of %s: put quotes around all of it", quote(value), name)
	case strings.HasPrefix(quoted, `"`):
		value = escapes.Replace(quoted[1 : len(quoted)-1])
	case quoted != "":
		value = quoted[1 : len(quoted)-1]
	case strings.IndexAny(value, "\"'`") == 0:
		return "", lineErrorf(line, "the quote of %s is not closed", name)
	case strings.IndexAny(value, "“„") == 0:
		return "", lineErrorf(line, "the quotes of %s are typographic ones: write straight ones (\")", name)
	case export != "" && several.MatchString(value):
		return "", lineErrorf(line, "several variables are in one line: write each in a line of its own")
	}
	if other := reference.FindString(value); other != "" && !strings.HasPrefix(quoted, "'") {
		f.notef("line %d: %s stays as it is, and is not replaced by a value", line, other)
	}
	return parts[0], f.pass(line, []byte(value), name)
}

// escapes are those in double quotes. Others, as in "C:\data", stay.
var escapes = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, `$`, `\n`, "\n", `\r`, "\r")
