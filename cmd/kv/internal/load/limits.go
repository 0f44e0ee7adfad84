package load

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
)

// The limits are the same on every machine. They keep the memory for reading any accepted file
// below 1 GB, and "kv help limits" states them.
const (
	// MaxValue is the size limit of one row or one value, in bytes.
	MaxValue = 64 << 20
	// maxProperty is that of an entry of Java properties, which the library copies many times.
	maxProperty = 16 << 20
	// maxFields limits the cells of a row, and the fields of a record.
	maxFields = 1_000_000

	// maxTreeFile is the size limit of a YAML, TOML or INI file, which is parsed whole.
	maxTreeFile = 16 << 20
	// maxMarks limits the punctuation of a file that is parsed whole: see markLimit.
	maxMarks = 1_300_000
	// maxYAMLMarks is less, because the library builds a tree of its own first.
	maxYAMLMarks = 1_000_000
	// maxTreeFields is maxFields for a file that is parsed whole, whose tree takes memory too.
	maxTreeFields = 100_000
	// maxJSONNodes limits the nodes of a JSON file that exist at the same time.
	maxJSONNodes = 1_000_000
	// maxDepth limits the nesting of a file that is parsed whole.
	maxDepth = 200
	// maxAliasExpansion limits how much the aliases of a YAML file may add to it, in bytes.
	maxAliasExpansion = 64 << 20
)

// A markLimit bounds the nodes of a tree, each of which takes some hundred bytes. The libraries
// build a whole tree in one call, so the text is checked before: each node needs punctuation, and
// no mark begins more than two.
type markLimit struct {
	marks []string
	name  string // of the marks, for a message
	limit int
	// opaque matches text whose marks begin no node. It can be nil.
	opaque func() *regexp.Regexp
}

var markLimits = map[Format]markLimit{
	YAML: {
		marks: []string{",", ":", "?", "[", "{", "- ", "-\t", "-\n"},
		name:  "of the marks , : ? [ { and -", limit: maxYAMLMarks, opaque: colonInWord,
	},
	TOML: {marks: []string{",", ".", "=", "[", "{"}, name: "of the marks , . = [ and {", limit: maxMarks, opaque: tomlStringOrComment},
	INI:  {marks: []string{"\n"}, name: "lines", limit: maxMarks},
}

// numbersLimit is for the values of RestoreNumbers, whose objects are maps.
var numbersLimit = markLimit{marks: []string{",", "[", "{"}, name: "of the marks , [ and {", limit: 500_000}

// colonInWord matches the colon of a URL or a time.
var colonInWord = newPattern(`\w:[\w/]`)

var tomlStringOrComment = newPattern(`"""(?s:\\.|.)*?"{3,5}|'''(?s:.)*?'{3,5}|"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|#.*`)

func (l markLimit) isExceededBy(text []byte) bool {
	if l.opaque != nil && l.count(text) > l.limit { // the search is slow
		text = l.opaque().ReplaceAll(text, nil)
	}
	return l.count(text) > l.limit
}

func (l markLimit) count(text []byte) (n int) {
	for _, mark := range l.marks {
		n += bytes.Count(text, []byte(mark))
	}
	return n
}

func (l markLimit) String() string { return fmt.Sprintf("more than %d %s", l.limit, l.name) }

// longestEscape is the size to which a byte can grow in a string of JSON.
const longestEscape = len(`\u0000`)

// escapedSize returns the size of a text in a string of JSON.
func escapedSize(text string) int {
	size := len(text)
	for _, r := range text {
		switch {
		case r == '\u2028', r == '\u2029':
			size += longestEscape - len(string(r))
		case r == '"', r == '\\', r < ' ' && strings.ContainsRune("\b\f\n\r\t", r):
			size++
		case r < ' ':
			size += longestEscape - 1
		}
	}
	return size
}

// fitsAsJSON reports whether the cells of a row stay within MaxValue when they are escaped.
func fitsAsJSON(cells []string) bool {
	size := 0
	for _, cell := range cells {
		size += len(cell)
	}
	if size <= MaxValue/longestEscape {
		return true
	}
	size = 0
	for _, cell := range cells {
		size += escapedSize(cell)
	}
	return size <= MaxValue
}
