// Package load reads keys and values from files as people, spreadsheets and other programs save them:
// tables, JSON, JSON Lines, .env files, and the exports of kv, Consul and etcd.
//
// [Open] recognises the format. [File.Each] reads the file from its beginning, as often as it is called, and
// holds one row or value in memory. If a file is ambiguous, the error is a [*LineError], which names the
// line, the value and flags that decide. LOAD.md of the command explains the rules to users.
//
//	load.go       options, and reading a file several times
//	recognise.go  what a file is
//	text.go       encodings and line ends
//	dialect.go    lines of a table as cells
//	header.go     where a table begins, and its columns
//	table.go      rows as keys and values
//	json.go       JSON and JSON Lines; relaxed.go has what people write in them
//	exported.go   objects as kv, Consul and etcd export them
//	keys.go       which columns or fields are the key
//	env.go        .env files
//	write.go      the same formats, written
package load

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"

	"github.com/revkv/kv/textkey"
)

// A Format is a kind of file.
type Format string

// The formats.
const (
	CSV    Format = "csv" // with any separator
	TSV    Format = "tsv"
	JSON   Format = "json"
	JSONL  Format = "jsonl"
	Env    Format = "env"
	KV     Format = "kv"     // kv export, and what other commands print with --json
	Consul Format = "consul" // consul kv export
	Etcd   Format = "etcd"   // etcdctl get -w json
)

// Formats lists all formats.
var Formats = []Format{CSV, TSV, JSON, JSONL, Env, KV, Consul, Etcd}

// MaxValue is the most bytes that one row or one value of a file can have.
const MaxValue = 64 << 20

// mostRead is how much may be read for one row or value. Readers read ahead.
var mostRead int64 = MaxValue + 4*sampleSize

// Options say what a file does not say itself. The zero value recognises everything.
type Options struct {
	Format    Format
	Encoding  string // a name such as windows-1251
	Separator rune   // of a table
	NoQuotes  bool   // quotes in a table are text
	First     int    // the line of a table's header; then nothing is guessed
	Last      int    // the last line of a table
	NoHeader  bool   // the table begins with data, and its columns have numbers
	Key       string // the column or field with the key, or several with commas
	Value     string // the column or field with the value
	Number    bool   // the keys are the numbers of rows
	Flatten   bool   // the fields in fields of a JSON object are keys too
	Encode    bool   // replace characters that keys cannot have
	Prefix    string // of all keys
}

// A Pair is a key with its value.
type Pair struct {
	Key   string
	Text  string // the key as the file has it
	Value []byte // nil if the key was deleted
	Line  int
}

// A LineError is about a line that cannot be read, or that has two meanings.
type LineError struct {
	Line   int
	Reason string
	Try    [][]string // flags with which the file may be read
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Reason) }

func lineErrorf(line int, format string, args ...any) *LineError {
	return &LineError{Line: line, Reason: fmt.Sprintf(format, args...)}
}

// or adds flags that may decide what the file means.
func (e *LineError) or(flags ...string) *LineError {
	e.Try = append(e.Try, flags)
	return e
}

// An Input returns a file from its beginning, as often as it is called.
type Input func() io.Reader

// A File is an open file.
type File struct {
	Options
	name       string
	input      Input
	decoder    encoding.Encoding // nil for UTF-8
	recognised bool              // no option has named the format

	columns
	layout  layout   // of a table
	shape   shape    // of JSON
	first   []string // the fields of the first object
	relaxed error    // why a file is not JSON; then it may have comments

	reading
}

// A reading is one pass through a file.
type reading struct {
	each    func(Pair) error // gets the pairs
	notes   []string         // about what was left out or guessed
	leftOut map[string]bool  // columns or fields that are neither key nor value
	number  int              // of the last record
	encoded int              // records whose key and value look like base64
	empty   int              // records of an export without a value
}

// errAgain means that a file has turned out to be of another kind, and has to be read again.
var errAgain = errors.New("read the file again")

// sampleSize is how much of a file decides on its format.
const sampleSize = 64 << 10

// Open recognises the format of a file. The name may be empty.
func Open(input Input, name string, o Options) (*File, error) {
	f := &File{Options: o, name: name, input: input}
	if err := f.findEncoding(); err != nil {
		return nil, err
	}
	return f, f.read(func(t *text) error {
		sample, err := io.ReadAll(io.LimitReader(t, sampleSize))
		if err == nil {
			err = f.recognise(sample)
		}
		if err == nil {
			err = f.checkOptions()
		}
		if err == nil && f.isTable() {
			err = f.findLayout(sample)
		}
		return err
	})
}

func (f *File) isTable() bool  { return f.Format == CSV || f.Format == TSV }
func (f *File) isExport() bool { return f.Format == KV || f.Format == Consul || f.Format == Etcd }

// checkOptions rejects options that the format does not have.
func (f *File) checkOptions() error {
	hasRecords := !f.isExport() && f.Format != Env
	for option, wrong := range map[string]bool{
		"--separator": f.Separator != 0 && !f.isTable(), "--no-quotes": f.NoQuotes && !f.isTable(),
		"--lines": f.First > 0 && !f.isTable(), "--no-header": f.NoHeader && !f.isTable(),
		"--key": f.Key != "" && !hasRecords, "--value": f.Value != "" && !hasRecords, "--number-rows": f.Number && !hasRecords,
		"--flatten": f.Flatten && f.Format != JSON,
	} {
		if wrong {
			return fmt.Errorf("%s cannot be used, because the format is %s", option, f.Format)
		}
	}
	if f.Key != "" && f.Number {
		return errors.New("--key and --number-rows cannot be used together")
	}
	if f.Flatten && (f.Key+f.Value != "" || f.Number) {
		return errors.New("--flatten makes a key of each field, and so cannot be used with --key, --value or --number-rows")
	}
	return nil
}

// read calls parse with the text of the file, as long as that returns errAgain.
func (f *File) read(parse func(*text) error) error {
	for {
		input := f.input()
		if f.decoder != nil {
			input = f.decoder.NewDecoder().Reader(input)
		}
		if err := parse(f.reader(input)); !errors.Is(err, errAgain) {
			return err
		}
	}
}

// Each calls begin, and then each for all pairs in the order of the file. If the file turns out to be of another kind, it
// begins again. An error of each ends it.
func (f *File) Each(begin func(), each func(Pair) error) error {
	return f.read(func(t *text) error {
		f.reading = reading{each: each, leftOut: map[string]bool{}}
		begin()
		switch {
		case f.isTable():
			return f.table(t)
		case f.Format == Env:
			return f.env(t)
		}
		return f.json(t)
	})
}

// pass passes on a pair, whose key consists of one or more texts. Dots separate them.
func (f *File) pass(line int, value []byte, key ...string) error {
	text := strings.Join(key, ".")
	if encoded, ok := bytes.CutPrefix(value, []byte(binary)); ok && !f.isExport() {
		if decoded, err := base64.StdEncoding.DecodeString(string(encoded)); err == nil {
			value = decoded
		}
	}
	p := Pair{f.Prefix + text, text, value, line}
	switch {
	case f.Encode && len(key) > 1:
		p.Key = f.Prefix + textkey.Join(key...)
	case f.Encode:
		p.Key = f.Prefix + textkey.Encode(text)
	case strings.Count(text, ".") >= len(key) && len(key) > 1:
		return lineErrorf(line, "the key %s has a dot that does not separate its columns", quote(text)).or("--encode-keys")
	}
	return f.each(p)
}

// Notes returns what was left out or guessed by the last call of Each.
func (f *File) Notes() (notes []string) {
	if f.decoder == charmap.Windows1252 && f.Encoding == "" {
		notes = []string{"the file is not UTF-8 and was read as Windows-1252; --encoding names another encoding"}
	}
	notes = append(notes, f.notes...)
	for _, name := range slices.Sorted(maps.Keys(f.leftOut)) {
		notes = append(notes, quote(name)+" was left out: it is neither key nor value")
	}
	return notes
}

// notef adds a note, unless there are many.
func (f *File) notef(format string, args ...any) {
	const most = 10
	if len(f.notes) < most {
		f.notes = append(f.notes, fmt.Sprintf(format, args...))
	} else if len(f.notes) == most {
		f.notes = append(f.notes, "...")
	}
}

// shorten returns the beginning of a long text.
func shorten(text string) string {
	const longest = 40
	if runes := []rune(text[:min(len(text), longest*utf8.UTFMax+1)]); len(runes) > longest {
		return string(runes[:longest]) + "..."
	}
	return text
}

// quote returns a value for a message.
func quote(text string) string { return strconv.Quote(shorten(text)) }

// trimName removes what surrounds a name without being seen.
func trimName(name string) string {
	return strings.TrimFunc(name, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}
