package load

import (
	"encoding/json"
	"maps"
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
	names      []string
	key        []int
	value      int
	guessedKey string // describes the key column if neither an option nor its name selects it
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
		return 0, lineErrorf(line, "there is no %s %s, only %s", noun, quote(name), listNames(names))
	}
	f.columns = columns{names: names, value: wholeRecord}
	named := nameIndex(names, "key")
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
	if f.Value != "" {
		var err error
		f.value, err = find(f.Value)
		return err
	}
	if slices.Equal(f.key, []int{named}) {
		f.value = nameIndex(names, "value")
	}
	return nil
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

// emitObject yields an item of a list. Its fields are nil if it is not an object. The first object
// determines the columns.
func (f *File) emitObject(line int, fields map[string]any, whole any) error {
	switch {
	case fields == nil && !f.Number:
		return lineErrorf(line, `%s is not an object with a key, such as {"key": "color", "value": "red"}`, shorten(string(textOf(whole)))).
			suggest("--number-rows")
	case f.Flatten:
		return lineErrorf(line, "--flatten is for one object whose fields are keys, and the file has objects with a key")
	case fields != nil && f.names == nil:
		if len(fields) == 0 {
			return lineErrorf(line, "the object has no fields, and so no key")
		}
		others := slices.DeleteFunc(slices.Sorted(maps.Keys(fields)), func(name string) bool { return slices.Contains(f.firstFields, name) })
		if err := f.chooseColumns(line, slices.Concat(f.firstFields, others), 0); err != nil {
			return err
		}
	}
	return f.emitRecord(line, fields, whole)
}

// emitRecord yields the pair of a record.
func (f *File) emitRecord(line int, fields map[string]any, whole any) error {
	key, err := f.nextKey(line, func(i int) string { return keyText(fields[f.names[i]]) })
	if err != nil {
		return err
	}
	if f.value == wholeRecord {
		return f.emitValue(line, key, textOf(whole), isJSON(whole))
	}
	chosen, ok := fields[f.names[f.value]]
	if !ok {
		return f.missingValueError(line)
	}
	for name := range fields {
		f.omitUnlessUsed(slices.Index(f.names, name), name)
	}
	return f.emitValue(line, key, textOf(chosen), isJSON(chosen))
}

// nextKey counts a record, and returns the parts of its key, given the text of each column. They are
// valid until the next call.
func (f *File) nextKey(line int, column func(i int) string) ([]string, error) {
	f.records++
	key := f.keyParts[:0]
	if f.Number {
		key = append(key, strconv.Itoa(f.records))
	}
	for _, i := range f.key {
		part := strings.TrimSpace(column(i))
		if part == "" {
			return nil, f.suggestKeys(lineErrorf(line, "the key is missing: %s has neither text nor a number", quote(f.names[i])))
		}
		key = append(key, part)
	}
	f.keyParts = key
	return key, nil
}

func (f *File) missingValueError(line int) error {
	return lineErrorf(line, "field %s is missing, which the first object has; --key and --value name other fields", quote(f.names[f.value]))
}

// omitUnlessUsed records a field of a record, unless its index is that of the key or the value.
func (f *File) omitUnlessUsed(i int, name string) {
	if i != f.value && !slices.Contains(f.key, i) {
		f.omit(name)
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

// noteGuessedField adds a note if the key field of the objects was guessed.
func (f *File) noteGuessedField() {
	if f.guessedKey != "" {
		f.notef("the keys are those of %s, and each value is an object; --key and --value name other fields", f.guessedKey)
	}
}

// CheckDuplicate returns the error for a key that also occurs in an earlier line. Duplicates are
// only an error if the key column was guessed.
func (f *File) CheckDuplicate(p Pair, earlier int) error {
	if f.guessedKey == "" {
		return nil
	}
	return f.suggestKeys(lineErrorf(p.Line, "%s repeats, and so is not taken for the key: %s is in line %d too", f.guessedKey, shorten(p.Text), earlier))
}

// suggestKeys adds other possible keys to an error: each column, the first column combined with
// each other one, and the row number.
func (f *File) suggestKeys(e *LineError) *LineError {
	var combined []string
	for i, name := range f.names[:min(len(f.names), maxSuggestions)] {
		if i == f.value && !f.NoHeader {
			continue
		}
		e.suggest("--key", name)
		if i > 0 {
			combined = append(combined, f.names[0]+","+name)
		}
	}
	for _, names := range combined {
		e.suggest("--key", names)
	}
	return e.suggest("--number-rows")
}
