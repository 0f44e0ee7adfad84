package load

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// columns says which columns of a table, or fields of JSON objects, are the key and the value of a record.
type columns struct {
	names   []string
	key     []int
	value   int    // -1 if that is the whole record
	guessed string // the column or field with the key, if nothing says which one it is
}

// choose finds the columns. In this order, the key is what --number-rows and --key say, the column "key", or the first
// one. Beside the column "key", the value is the column "value".
func (f *File) choose(line int, names []string, first int) (err error) {
	what := "field"
	if f.isTable() {
		what = "column"
	}
	f.columns = columns{names: names, value: -1}
	find := func(name string) int {
		at := nameIndex(names, trimName(name))
		if at < 0 && err == nil {
			err = lineErrorf(line, "there is no %s %s, only %s", what, quote(name), strings.Join(names, ", "))
		}
		return at
	}
	key := nameIndex(names, "key")
	switch {
	case f.Number:
	case f.Key != "" && nameIndex(names, f.Key) >= 0:
		f.key = []int{find(f.Key)}
	case f.Key != "":
		for name := range strings.SplitSeq(f.Key, ",") {
			f.key = append(f.key, find(name))
		}
	case key >= 0:
		f.key = []int{key}
	default:
		f.key, f.guessed = []int{first}, what+" "+quote(names[first])
	}
	if f.Value != "" {
		f.value = find(f.Value)
	} else if slices.Equal(f.key, []int{key}) {
		f.value = nameIndex(names, "value")
	}
	return err
}

// nameIndex returns the index of a name in any letter case, or -1.
func nameIndex(names []string, name string) int {
	if i := slices.IndexFunc(names, func(n string) bool { return trimName(n) == name }); i >= 0 {
		return i
	}
	return slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(trimName(n), name) })
}

// record passes on a record with its fields. Its key is text, or a number of JSON.
func (f *File) record(line int, fields map[string]any, whole any) error {
	f.number++
	var key []string
	if f.Number {
		key = []string{strconv.Itoa(f.number)}
	}
	for _, i := range f.key {
		text, _ := fields[f.names[i]].(string)
		if number, ok := fields[f.names[i]].(json.Number); ok {
			text = number.String()
		}
		if text = strings.TrimSpace(text); text == "" {
			return f.orOtherKeys(lineErrorf(line, "the key is missing: %s has neither text nor a number", quote(f.names[i])))
		}
		key = append(key, text)
	}
	if f.value >= 0 {
		var ok bool
		if whole, ok = fields[f.names[f.value]]; !ok {
			return lineErrorf(line, "field %s is missing, which the first object has; --key and --value name other fields", quote(f.names[f.value]))
		}
		for other := range fields {
			if i := slices.Index(f.names, other); i != f.value && !slices.Contains(f.key, i) {
				f.leaveOut(other)
			}
		}
	}
	value := textOf(whole)
	if f.encoded == f.number-1 && looksEncoded(key[0]) && looksEncoded(string(value)) { // so are all before
		f.encoded++
	}
	return f.pass(line, value, key...)
}

// leaveOut remembers the name of a field that is neither key nor value.
func (f *File) leaveOut(name string) {
	const most = 10
	if len(f.leftOut) < most {
		f.leftOut[name] = true
	}
}

// Repeats returns the error for a key that an earlier line has too, if the column or field with the key was guessed.
func (f *File) Repeats(p Pair, earlier int) error {
	if f.guessed == "" {
		return nil
	}
	return f.orOtherKeys(lineErrorf(p.Line, "%s repeats, and so is not taken for the key: %s is in line %d too", f.guessed, shorten(p.Text), earlier))
}

// orOtherKeys adds what else can be the key to an error: a column, the first one with another, or the number of the row.
func (f *File) orOtherKeys(e *LineError) *LineError {
	const most = 50
	for _, first := range []string{"", f.names[0] + ","} {
		for i, name := range f.names[:min(len(f.names), most)] {
			if (i != f.value || f.NoHeader) && (i > 0 || first == "") {
				e.or("--key", first+name)
			}
		}
	}
	return e.or("--number-rows")
}
