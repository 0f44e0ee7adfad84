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
//	put color red in=other                Put in the bucket "other"
//	apply in=other put k v ; delete l     Apply, whose options come first
//
// [ParseOp] parses the text form, and String formats it. Do is the name of the operation. The other
// fields are its arguments, which [Syntax] lists, and its options.
type Op struct {
	Do       string
	Bucket   string // empty for [DefaultBucket]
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
	Evict     bool

	// Options of listings and watches.
	After          string
	Limit          int
	Reverse        bool
	IncludeHistory bool
	UpdatesOnly    bool
	IgnoreDeletes  bool
	MetaOnly       bool
	Resume         uint64 // ResumeFromRevision

	Details bool // include the times and Delta of entries in the answer
}

// DefaultBucket is the bucket of an operation that does not name a bucket.
const DefaultBucket = "B"

// Syntax maps each operation to its arguments. Options follow the arguments, but precede a batch.
var Syntax = map[string]string{
	"create-bucket":           "",
	"update-bucket":           "",
	"create-or-update-bucket": "",
	"delete-bucket":           "",
	"copy-bucket":             "", // exports the default bucket and imports it under another name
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
	"read":  "watcher", // all pending events
	"stop":  "watcher",

	"sleep":  "for",
	"reopen": "for", // closes the database, sleeps, and opens it again
}

// A field is an argument or an option of an Op.
type field struct {
	name    string
	pointer any // to the field of the Op
}

func (f field) isZero() bool { return reflect.ValueOf(f.pointer).Elem().IsZero() }

func (op *Op) arguments() []field {
	return []field{
		{"key", &op.Key},
		{"value", &op.Value},
		{"revision", &op.Revision},
		{"watcher", &op.Watcher},
		{"patterns", &op.Patterns},
		{"batch", &op.Batch},
		{"for", &op.For},
		{"age", &op.Age},
	}
}

func (op *Op) options() []field {
	return []field{
		{"in", &op.Bucket},
		{"history", &op.History},
		{"ttl", &op.TTL},
		{"marker-ttl", &op.MarkerTTL},
		{"max-value", &op.MaxValue},
		{"max-bytes", &op.MaxBytes},
		{"evict", &op.Evict},
		{"last", &op.Last},
		{"after", &op.After},
		{"limit", &op.Limit},
		{"reverse", &op.Reverse},
		{"resume", &op.Resume},
		{"include-history", &op.IncludeHistory},
		{"updates-only", &op.UpdatesOnly},
		{"ignore-deletes", &op.IgnoreDeletes},
		{"meta-only", &op.MetaOnly},
		{"details", &op.Details},
	}
}

// findField returns the pointer of the field with a name.
func findField(fields []field, name string) (pointer any, ok bool) {
	for _, f := range fields {
		if f.name == name {
			return f.pointer, true
		}
	}
	return nil, false
}

// ParseOp parses the text form of an operation.
func ParseOp(text string) (op Op, err error) {
	words, err := splitWords(text)
	if err != nil {
		return Op{}, fmt.Errorf("kvtest: %q: %w", text, err)
	}
	op, err = parse(words)
	if err != nil {
		return Op{}, fmt.Errorf("kvtest: %q: %w", text, err)
	}
	return op, nil
}

// parse parses the words of one operation.
func parse(words []string) (Op, error) {
	if len(words) == 0 {
		return Op{}, errors.New("no operation")
	}
	op := Op{Do: words[0]}
	arguments, ok := Syntax[op.Do]
	if !ok {
		return Op{}, fmt.Errorf("unknown operation %s", op.Do)
	}
	var err error
	if arguments == "batch" {
		err = op.parseApply(words[1:])
	} else {
		err = op.parseArguments(strings.Fields(arguments), words[1:])
	}
	return op, err
}

// parseApply parses options, and then a batch.
func (op *Op) parseApply(words []string) error {
	n := 0
	for n < len(words) && isOption(words[n]) {
		n++
	}
	if err := op.parseOptions(words[:n]); err != nil {
		return err
	}
	return op.parseBatch(words[n:])
}

// parseArguments parses the named arguments, and then options.
func (op *Op) parseArguments(names, words []string) error {
	for _, name := range names {
		pointer, _ := findField(op.arguments(), name)
		if name == "patterns" { // any number of words
			for len(words) > 0 && !isOption(words[0]) {
				if err := parseField(pointer, words[0]); err != nil {
					return err
				}
				words = words[1:]
			}
			continue
		}
		if len(words) == 0 {
			return fmt.Errorf("missing %s", name)
		}
		if err := parseField(pointer, words[0]); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		words = words[1:]
	}
	return op.parseOptions(words)
}

func (op *Op) parseOptions(words []string) error {
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		pointer, ok := findField(op.options(), name)
		if !ok {
			return fmt.Errorf("unknown option %s", word)
		}
		if err := parseField(pointer, value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func isOption(word string) bool {
	name, _, _ := strings.Cut(word, "=")
	_, ok := findField((&Op{}).options(), name)
	return ok
}

// parseBatch parses operations that are separated by semicolons. The option "in" of any of them
// applies to the whole batch.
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

// parseField parses a word into a field. For a list it appends.
func parseField(pointer any, word string) (err error) {
	switch pointer := pointer.(type) {
	case *string:
		*pointer, err = unquote(word)
	case *[]string:
		var text string
		text, err = unquote(word)
		*pointer = append(*pointer, text)
	case *uint64:
		*pointer, err = strconv.ParseUint(word, 10, 64)
	case *int:
		*pointer, err = strconv.Atoi(word)
	case *time.Duration:
		*pointer, err = time.ParseDuration(word)
	case *bool:
		*pointer = true
	}
	return err
}

// String returns the text form.
func (op Op) String() string {
	var arguments, options []string
	for name := range strings.FieldsSeq(Syntax[op.Do]) {
		pointer, _ := findField(op.arguments(), name)
		if word := formatField(pointer); word != "" {
			arguments = append(arguments, word)
		}
	}
	for _, o := range op.options() {
		if o.isZero() {
			continue
		}
		if _, isFlag := o.pointer.(*bool); isFlag {
			options = append(options, o.name)
		} else {
			options = append(options, o.name+"="+formatField(o.pointer))
		}
	}
	if Syntax[op.Do] == "batch" { // trailing options would belong to its last operation
		arguments, options = options, arguments
	}
	return strings.Join(slices.Concat([]string{op.Do}, arguments, options), " ")
}

// formatField returns the text form of a field. It is empty for an empty list.
func formatField(pointer any) string {
	var words []string
	switch pointer := pointer.(type) {
	case *string:
		return quote(*pointer)
	case *[]string:
		for _, text := range *pointer {
			word := quote(text)
			if isOption(word) {
				word = strconv.Quote(text)
			}
			words = append(words, word)
		}
		return strings.Join(words, " ")
	case *[]Op:
		for _, op := range *pointer {
			words = append(words, op.String())
		}
		return strings.Join(words, " ; ")
	case *uint64:
		return strconv.FormatUint(*pointer, 10)
	case *int:
		return strconv.Itoa(*pointer)
	}
	return formatDuration(*pointer.(*time.Duration))
}

// formatDuration formats a duration without trailing zero units: 1h, not 1h0m0s.
func formatDuration(d time.Duration) string {
	text := d.String()
	for _, end := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, end) {
			text = text[:len(text)-2]
		}
	}
	return text
}
