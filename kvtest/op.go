package kvtest

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// An Op is one operation on a [Place]. It has a text form:
//
//	put color red                         Put
//	create color red ttl=10s              Create with a TTL
//	update color blue 1                   Update, if 1 is the newest revision
//	delete color last=2                   Delete, if 2 is the newest revision
//	watch w color.* size ignore-deletes   WatchFiltered; the watcher is called w
//	put color red in=other                Put in another bucket than the default one
//	apply in=other put k v ; delete l     Apply, whose options come first
//
// [ParseOp] reads it and String writes it. Do is the name of the operation. The other fields are
// set only if the operation has them, see [Syntax].
type Op struct {
	Do       string
	Bucket   string // empty for the default one, see [DefaultBucket]
	Key      string
	Value    string
	Revision uint64
	Watcher  string
	Patterns []string
	Batch    []Op          // of apply
	For      time.Duration // of sleep and reopen
	Age      time.Duration // of purge-deletes; negative for every marker

	TTL  time.Duration // of a revision or of a bucket
	Last uint64        // LastRevision

	// The configuration of a bucket. Zero means the default.
	History   int
	MaxValue  int
	MaxBytes  int
	MarkerTTL time.Duration

	// Options of listings and watches.
	After          string
	Limit          int
	Reverse        bool
	IncludeHistory bool
	UpdatesOnly    bool
	IgnoreDeletes  bool
	MetaOnly       bool
	Resume         uint64 // ResumeFromRevision

	Details bool // answer with the times and Delta of entries too
}

// DefaultBucket is the name of the bucket of operations that name none.
const DefaultBucket = "B"

// Syntax has the operations with their arguments. Options follow, or precede a batch.
var Syntax = map[string]string{
	"create-bucket":           "",
	"update-bucket":           "",
	"create-or-update-bucket": "",
	"delete-bucket":           "",
	"copy-bucket":             "", // exports the default bucket and imports it with another name
	"buckets":                 "",
	"status":                  "",

	"put":           "key value",
	"create":        "key value",
	"update":        "key value revision",
	"delete":        "key",
	"purge":         "key",
	"revert":        "key revision",
	"apply":         "batch",
	"purge-deletes": "age",

	"get":          "key",
	"get-revision": "key revision",
	"history":      "key",
	"keys":         "patterns",
	"entries":      "patterns",
	"dump":         "", // every revision that the bucket keeps

	"watch": "watcher patterns",
	"read":  "watcher", // all events until nothing more comes
	"stop":  "watcher",

	"sleep":  "for",
	"reopen": "for", // closes the place, lets time pass, and opens it again
}

// An argument or option is a name with a pointer to its field.
type field struct {
	name string
	at   any
}

func (op *Op) arguments() []field {
	return []field{
		{"key", &op.Key}, {"value", &op.Value}, {"revision", &op.Revision}, {"watcher", &op.Watcher}, {"patterns", &op.Patterns},
		{"batch", &op.Batch}, {"for", &op.For}, {"age", &op.Age},
	}
}

func (op *Op) options() []field {
	return []field{
		{"in", &op.Bucket}, {"history", &op.History}, {"ttl", &op.TTL}, {"marker-ttl", &op.MarkerTTL},
		{"max-value", &op.MaxValue}, {"max-bytes", &op.MaxBytes}, {"last", &op.Last},
		{"after", &op.After}, {"limit", &op.Limit}, {"reverse", &op.Reverse}, {"resume", &op.Resume},
		{"include-history", &op.IncludeHistory}, {"updates-only", &op.UpdatesOnly},
		{"ignore-deletes", &op.IgnoreDeletes}, {"meta-only", &op.MetaOnly}, {"details", &op.Details},
	}
}

func find(fields []field, name string) (at any, ok bool) {
	i := slices.IndexFunc(fields, func(f field) bool { return f.name == name })
	if i < 0 {
		return nil, false
	}
	return fields[i].at, true
}

// ParseOp reads the text form of an operation.
func ParseOp(text string) (op Op, err error) {
	words, err := split(text)
	if err != nil {
		return Op{}, fmt.Errorf("kvtest: %q: %w", text, err)
	}
	if op, err = parse(words); err != nil {
		return Op{}, fmt.Errorf("kvtest: %q: %w", text, err)
	}
	return op, nil
}

func parse(words []string) (op Op, err error) {
	if len(words) == 0 {
		return Op{}, errors.New("no operation")
	}
	op.Do, words = words[0], words[1:]
	arguments, ok := Syntax[op.Do]
	if !ok {
		return Op{}, fmt.Errorf("unknown operation %s", op.Do)
	}
	if arguments == "batch" {
		n := 0
		for n < len(words) && isOption(words[n]) {
			n++
		}
		if err := op.parseOptions(words[:n]); err != nil {
			return Op{}, err
		}
		return op, op.parseBatch(words[n:])
	}
	for _, name := range strings.Fields(arguments) {
		at, _ := find(op.arguments(), name)
		if patterns, ok := at.(*[]string); ok {
			for len(words) > 0 && !isOption(words[0]) {
				if err := set(patterns, words[0]); err != nil {
					return Op{}, err
				}
				words = words[1:]
			}
			continue
		}
		if len(words) == 0 {
			return Op{}, fmt.Errorf("missing %s", name)
		}
		if err := set(at, words[0]); err != nil {
			return Op{}, fmt.Errorf("%s: %w", name, err)
		}
		words = words[1:]
	}
	return op, op.parseOptions(words)
}

func (op *Op) parseOptions(words []string) error {
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		at, ok := find(op.options(), name)
		if !ok {
			return fmt.Errorf("unknown option %s", word)
		}
		if err := set(at, value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func isOption(word string) bool {
	name, _, _ := strings.Cut(word, "=")
	_, ok := find((&Op{}).options(), name)
	return ok
}

// parseBatch reads operations that are separated by semicolons. An option "in" of any of them is for
// the whole batch.
func (op *Op) parseBatch(words []string) error {
	for len(words) > 0 {
		end := slices.Index(words, ";")
		if end < 0 {
			end = len(words)
		}
		part, err := parse(words[:end])
		if err != nil {
			return err
		}
		op.Bucket = cmp.Or(part.Bucket, op.Bucket)
		part.Bucket = ""
		op.Batch = append(op.Batch, part)
		words = words[min(end+1, len(words)):]
	}
	return nil
}

// set sets a field from a word.
func set(at any, word string) (err error) {
	switch at := at.(type) {
	case *string:
		*at, err = unquote(word)
	case *[]string:
		var text string
		text, err = unquote(word)
		*at = append(*at, text)
	case *uint64:
		*at, err = strconv.ParseUint(word, 10, 64)
	case *int:
		*at, err = strconv.Atoi(word)
	case *time.Duration:
		*at, err = time.ParseDuration(word)
	case *bool:
		*at = true
	}
	return err
}

// String returns the text form.
func (op Op) String() string {
	var arguments, options []string
	for _, name := range strings.Fields(Syntax[op.Do]) {
		at, _ := find(op.arguments(), name)
		if word := show(at); word != "" {
			arguments = append(arguments, word)
		}
	}
	for _, o := range op.options() {
		switch _, isSwitch := o.at.(*bool); {
		case reflect.ValueOf(o.at).Elem().IsZero():
		case isSwitch:
			options = append(options, o.name)
		default:
			options = append(options, o.name+"="+show(o.at))
		}
	}
	if Syntax[op.Do] == "batch" { // whose last operation may have options too
		arguments, options = options, arguments
	}
	return strings.Join(slices.Concat([]string{op.Do}, arguments, options), " ")
}

// show returns the text of a field, or nothing for an empty list.
func show(at any) string {
	var words []string
	switch at := at.(type) {
	case *string:
		return quote(*at)
	case *[]string:
		for _, text := range *at {
			word := quote(text)
			if isOption(word) {
				word = strconv.Quote(text)
			}
			words = append(words, word)
		}
		return strings.Join(words, " ")
	case *[]Op:
		for _, op := range *at {
			words = append(words, op.String())
		}
		return strings.Join(words, " ; ")
	case *uint64:
		return strconv.FormatUint(*at, 10)
	case *int:
		return strconv.Itoa(*at)
	}
	return showDuration(*at.(*time.Duration))
}

// showDuration returns the text of a duration without zeros at the end: 1h, not 1h0m0s.
func showDuration(d time.Duration) string {
	text := d.String()
	for _, end := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, end) {
			text = text[:len(text)-2]
		}
	}
	return text
}

// A text stands for itself if it has only letters, digits and some signs. Otherwise it is quoted.
// x*300 is short for 300 times x.

// repeated is the least length of a text that is written as a repetition.
const repeated = 20

func quote(text string) string {
	if len(text) >= repeated && strings.Trim(text, text[:1]) == "" && plain(text[:1]) {
		return text[:1] + "*" + strconv.Itoa(len(text))
	}
	if text != "" && plain(text) {
		return text
	}
	return strconv.Quote(text)
}

func plain(text string) bool {
	for _, c := range []byte(text) {
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("-_./:>*", c) >= 0) {
			return false
		}
	}
	_, _, repetition := repetition(text)
	return !repetition
}

func unquote(word string) (string, error) {
	if strings.HasPrefix(word, `"`) {
		return strconv.Unquote(word)
	}
	if letter, n, ok := repetition(word); ok {
		return strings.Repeat(letter, n), nil
	}
	return word, nil
}

// repetition reads a word such as x*300.
func repetition(word string) (letter string, n int, ok bool) {
	if len(word) < 3 || word[1] != '*' {
		return "", 0, false
	}
	n, err := strconv.Atoi(word[2:])
	return word[:1], n, err == nil && n >= 0
}

// split cuts a line into words. A word may have a quoted part, which may have spaces.
func split(line string) (words []string, err error) {
	for line = strings.TrimSpace(line); line != ""; line = strings.TrimLeft(line, " \t") {
		end := 0
		for end < len(line) && line[end] != ' ' && line[end] != '\t' {
			if line[end] != '"' {
				end++
				continue
			}
			quoted, err := strconv.QuotedPrefix(line[end:])
			if err != nil {
				return nil, errors.New("quote without end")
			}
			end += len(quoted)
		}
		words = append(words, line[:end])
		line = line[end:]
	}
	return words, nil
}
