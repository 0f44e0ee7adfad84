package load

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// A record is a row of a table or an object in a list. It becomes one pair.

// wholeRecord is the index of the value if the whole record is stored, as JSON.
const wholeRecord = -1

// maxSuggestions limits the columns or documents that one error suggests.
const maxSuggestions = 50

// columns says which columns or fields of a record are its key and its value.
type columns struct {
	names       []string
	key         []int
	value       int
	hasNamedKey bool   // the key is the column "key"
	guessedKey  string // describes the key column if neither an option nor its name selects it
}

// chooseColumns finds the key and the value. The key is given by an option, or else is the column
// "key", or else the column fallback. The column "key" goes with the column "value".
func (f *File) chooseColumns(line int, names []string, fallback int) error {
	noun := "field"
	if f.isTable() {
		noun = "column"
	}
	find := func(name string) (int, error) {
		if i := nameIndex(names, trimName(name)); i >= 0 {
			return i, nil
		}
		return 0, noColumnError(line, noun, name, f.shownNames())
	}
	f.columns = columns{names: names, value: wholeRecord}
	named := nameIndex(names, keyField)
	switch {
	case f.Number:
	case f.Key != "" && nameIndex(names, f.Key) >= 0: // the name may contain a comma
		f.key = []int{nameIndex(names, f.Key)}
	case f.Key != "":
		for name := range strings.SplitSeq(f.Key, ",") {
			i, err := find(name)
			if err != nil {
				return err
			}
			f.key = append(f.key, i)
		}
	case named >= 0:
		f.key = []int{named}
	default:
		f.key = []int{fallback}
		f.guessedKey = noun + " " + quote(names[fallback])
	}
	f.hasNamedKey = slices.Equal(f.key, []int{named})
	if f.Value != "" {
		var err error
		f.value, err = find(f.Value)
		return err
	}
	if f.hasNamedKey {
		f.value = nameIndex(names, valueField)
	}
	return nil
}

func noColumnError(line int, noun, name string, names []string) *LineError {
	return lineErrorf(line, "there is no %s %s, only %s", noun, quote(name), listNames(names))
}

// nameIndex returns the index of a name, preferring the same letter case, or -1.
func nameIndex(names []string, name string) int {
	if i := slices.IndexFunc(names, func(n string) bool { return trimName(n) == name }); i >= 0 {
		return i
	}
	return slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(trimName(n), name) })
}

// listNames returns the names of columns or fields for a message.
func listNames(names []string) string {
	list := strings.Join(names[:min(len(names), maxSuggestions)], ", ")
	if len(names) > maxSuggestions {
		list += ", ..."
	}
	return ui.Printable(list)
}

// nextKey counts a record, and returns the parts of its key, given the text of each column. They are
// valid until the next call.
func (f *File) nextKey(line int, column func(i int) string) ([]string, error) {
	f.records++
	key := f.keyParts[:0]
	if f.Number {
		key = append(key, strconv.Itoa(f.records))
	}
	var padded string // a part that has outer spaces
	for _, i := range f.key {
		text := column(i)
		part := strings.TrimSpace(text)
		if part == "" {
			return nil, f.suggestKeys(lineErrorf(line, "the key is missing: %s has neither text nor a number", quote(f.names[i])))
		}
		if part != text {
			padded = text
		}
		key = append(key, part)
	}
	if f.Encode && padded != "" {
		f.countTrimmedKey(line, padded)
	}
	f.keyParts = key
	return key, nil
}

func (f *File) countTrimmedKey(line int, text string) {
	if f.trimmedKeys == 0 {
		f.firstTrimmed = fmt.Sprintf("%s in line %d", quote(text), line)
	}
	f.trimmedKeys++
}

// TrimNote says which keys of records have lost outer spaces that Options.Encode could have kept,
// or returns "". It is valid after Each.
func (f *File) TrimNote() string {
	if f.trimmedKeys == 0 {
		return ""
	}
	note := "--encode-keys drops the outer spaces of the key " + f.firstTrimmed
	if f.trimmedKeys > 1 {
		note += fmt.Sprintf(", and of %d more", f.trimmedKeys-1)
	}
	return note
}

func (f *File) missingValueError(line int) error {
	return lineErrorf(line, "field %s is missing, which the first object has; --key and --value name other fields", quote(f.names[f.value]))
}

// omitUnlessUsed records a column, unless it is the key or the value.
func (f *File) omitUnlessUsed(i int) {
	if i != f.value && !slices.Contains(f.key, i) {
		f.omit(f.shownName(i))
	}
}

// emitValue yields the pair of the record that nextKey has counted.
func (f *File) emitValue(line int, key []string, value []byte, isJSON bool) error {
	f.isJSON = isJSON
	if f.encoded == f.records-1 && looksEncoded(key[0]) && looksEncoded(string(value)) {
		f.encoded++
	}
	return f.emit(line, value, key...)
}

// keyText returns a string or a number as part of a key, and "" for any other value.
func keyText(value any) string {
	switch value := value.(type) {
	case string:
		return value
	case json.Number:
		return value.String()
	case *node:
		if value.literal != "null" {
			return value.text
		}
	}
	return ""
}

// CheckDuplicate returns the error for a key that also occurs in an earlier line. Duplicates are
// only an error if the key column was guessed.
func (f *File) CheckDuplicate(p Pair, earlier int) error {
	if f.guessedKey == "" {
		return nil
	}
	e := lineErrorf(p.Line, "%s repeats, and so is not taken for the key: line %d has the same text", f.guessedKey, earlier)
	return f.suggestKeys(e)
}

// suggestKeys adds other possible keys to an error: each column, the first column combined with
// each other one, and the row number.
func (f *File) suggestKeys(e *LineError) *LineError {
	var combined []string
	for i, name := range f.names[:min(len(f.names), maxSuggestions)] {
		if i == f.value && !f.NoHeader || !f.mayShow(name) {
			continue
		}
		e.suggest("--key", name)
		if i > 0 && f.mayShow(f.names[0]) {
			combined = append(combined, f.names[0]+","+name)
		}
	}
	for _, names := range combined {
		e.suggest("--key", names)
	}
	return e.suggest("--number-rows")
}
