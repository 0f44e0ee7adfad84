package load

import (
	"encoding/base64"
	"encoding/json"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// described are the fields of exports that describe a revision in the place that it comes from. If others are left out, a
// note names them.
const described = " key value createindex modifyindex lockindex create_revision mod_revision version bucket revision operation created delta base64 "

// exported reads a record of another program. In those of Consul and etcd, values are in base64, and with etcd also the keys.
func (d *document) exported(line int, fields map[string]any) (err error) {
	for _, name := range []string{"to", "becomes"} { // of diff and revert
		if entry, ok := fields[name]; ok && d.Format == KV {
			if fields, ok = entry.(map[string]any); !ok { // the key is deleted
				return nil
			}
		}
	}
	if fields["format"] == "revkv-export" || fields["records"] != nil && fields["key"] == nil { // the first and the last line
		return nil
	}
	lower := map[string]any{} // the HTTP interface of Consul writes "Key"
	for name, value := range fields {
		lower[strings.ToLower(name)] = value
		if !strings.Contains(described, " "+strings.ToLower(name)+" ") && value != nil && value != "" && value != json.Number("0") {
			d.leaveOut(name)
		}
	}
	decode := func(name string) []byte {
		text, _ := lower[name].(string) // an empty value can be null or missing
		data, invalid := base64.StdEncoding.DecodeString(text)
		if invalid != nil {
			err = lineErrorf(line, "field %q is not base64: %s; if the file is not from %s, use --format json", name, quote(text), d.Format)
		}
		return data
	}
	key, _ := lower["key"].(string)
	var value []byte
	switch {
	case d.Format == Etcd:
		key, value = string(decode("key")), decode("value")
	case d.Format == Consul:
		value = decode("value")
	case lower["value"] != nil:
		value = textOf(lower["value"])
	case lower["base64"] != nil:
		value = decode("base64")
	case lower["operation"] == nil || lower["operation"] == "PUT":
		return lineErrorf(line, "the key %s has no value: \"kv get\" and \"kv ls\" with --json show it", quote(key))
	}
	if d.number++; len(value) == 0 {
		d.empty++
	}
	switch {
	case err != nil:
		return err
	case key == "":
		return lineErrorf(line, "the key is missing")
	case d.Format == Consul && strings.HasSuffix(key, "/") && len(value) == 0:
		d.notef("line %d is a folder without a value and was left out: %s", line, quote(key))
		return nil
	}
	return d.pass(line, value, key)
}

// looksEncoded reports whether a text can be base64 of another one. Few words of four letters or more are.
func looksEncoded(text string) bool {
	data, err := base64.StdEncoding.DecodeString(text)
	return err == nil && text != "" && ui.IsText(data)
}
