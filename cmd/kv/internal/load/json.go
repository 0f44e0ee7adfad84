package load

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// A shape is how a JSON file is built: one object whose fields are keys, records one after another, or a list of records.
type shape int

const (
	settings shape = iota
	records
	list
)

// A document is one reading of a file with JSON.
type document struct {
	*File
	*json.Decoder
	text *text
}

// json reads JSON, JSON Lines and the exports of other programs.
func (f *File) json(text *text) error {
	if f.relaxed != nil {
		whole, err := io.ReadAll(text)
		if errors.Is(err, errTooLong) {
			return f.relaxed
		}
		if err != nil {
			return err
		}
		text = f.reader(bytes.NewReader(standardize(whole, f.shape == records)))
	}
	f.columns = columns{value: -1}
	d := &document{f, json.NewDecoder(text), text}
	d.UseNumber()
	err := d.values()
	_, syntax := errors.AsType[*json.SyntaxError](err)
	switch {
	case syntax && f.relaxed == nil:
		f.relaxed = d.explain(err)
		return errAgain
	case err != nil:
		return d.explain(err)
	case d.Format == Etcd && d.number > 0 && d.empty == d.number && d.recognised:
		return errors.New("no key has a value, as after --keys-only: export the values too, or use --format etcd if all are empty")
	case d.encoded > 0 && d.encoded == d.number && d.recognised:
		return lineErrorf(1, "all keys and values look like base64, as etcd exports them").or("--format", "etcd").or("--format", "jsonl")
	case d.guessed != "":
		d.notef("the keys are those of %s, and each value is an object; --key and --value name other fields", d.guessed)
	}
	return nil
}

// values reads the whole file.
func (d *document) values() (err error) {
	for begun := false; err == nil && (!begun || d.More()); begun = true {
		switch {
		case d.shape == records:
			err = d.object()
		case d.shape == list:
			err = d.inside(d.object)
		case begun && d.Format != Etcd:
			if _, err = d.Token(); err == nil { // it is another value, and no comment
				d.shape, err = records, errAgain
			}
		default:
			err = d.inside(d.member)
		}
	}
	if err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF { // More has found no value
		return cmp.Or(err, io.ErrUnexpectedEOF)
	}
	return nil
}

// inside reads an object or a list, with a function that reads one of its elements.
func (d *document) inside(element func() error) error {
	token, err := d.Token()
	if err == nil && token != json.Delim('{') && token != json.Delim('[') {
		return lineErrorf(d.text.next(), "the file is neither an object nor a list of objects")
	}
	for err == nil && d.More() {
		err = element()
	}
	if err == nil {
		_, err = d.Token()
	}
	return err
}

// member reads a field of the one object of a file. In that of etcd, the field kvs has the keys.
func (d *document) member() error {
	token, err := d.Token()
	name, isName := token.(string)
	var value any
	switch {
	case err != nil:
		return err
	case !isName:
		return lineErrorf(d.text.next(), "a list follows an object")
	case d.Format == Etcd && name == "kvs":
		return d.inside(d.object)
	}
	if err = d.Decode(&value); err == nil && d.Format != Etcd {
		return d.field(name, value)
	}
	if name == "more" && value == true {
		d.notef("the export was limited, and etcd has more keys")
	}
	return err
}

// field passes on a field of an object. With Flatten, the fields of an object in it are keys too.
func (d *document) field(name string, value any) error {
	if inner, ok := value.(map[string]any); ok && d.Flatten && len(inner) > 0 {
		for _, field := range slices.Sorted(maps.Keys(inner)) {
			if err := d.field(name+"."+field, inner[field]); err != nil {
				return err
			}
		}
		return nil
	}
	return d.pass(d.text.next(), textOf(value), name)
}

// object reads an object with a key.
func (d *document) object() error {
	var value any
	if err := d.Decode(&value); err != nil {
		return err
	}
	line := d.text.next()
	fields, ok := value.(map[string]any)
	switch {
	case !ok && !d.Number:
		return lineErrorf(line, "%s is not an object with a key, such as {\"key\": \"color\", \"value\": \"red\"}", shorten(string(textOf(value)))).or("--number-rows")
	case d.isExport():
		return d.exported(line, fields)
	case d.Flatten:
		return lineErrorf(line, "--flatten is for one object whose fields are keys, and the file has objects with a key")
	case ok && d.names == nil:
		others := slices.DeleteFunc(slices.Sorted(maps.Keys(fields)), func(name string) bool { return slices.Contains(d.first, name) })
		if len(fields) == 0 {
			return lineErrorf(line, "the object has no fields, and so no key")
		}
		if err := d.choose(line, slices.Concat(d.first, others), 0); err != nil {
			return err
		}
	}
	return d.record(line, fields, value)
}

// textOf returns a value as text. A string is its text, and everything else is JSON. Equal values give equal
// text.
func textOf(value any) []byte {
	if text, ok := value.(string); ok {
		return []byte(text)
	}
	return ui.Compact(value)
}
