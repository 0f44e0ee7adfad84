package load

import (
	"encoding/base64"
	"maps"
	"slices"
	"strings"
)

// consulFields are all fields of a record in "consul kv export".
var consulFields = []string{"key", "flags", "value", "session", "namespace", "partition"}

// detectExport sets the format if the first object is from kv, Consul or etcd.
func (f *File) detectExport(sample []byte, isEtcdResponse bool) {
	origin := originOf(f.firstFields)
	switch {
	case isEtcdResponse:
		f.Format = Etcd
		f.isConfirmed = true
	case origin == Consul && f.wantsRecords() && !f.hasFields("lockindex"):
	case origin != "":
		f.Format = origin
	case f.hasFields("format", "newest") && mentions(sample, exportMarker),
		f.hasFields("same", "from", "to") && mentions(sample, "revision"), // kv diff
		f.hasFields("now", "becomes"):                                     // kv revert
		f.Format = KV
	}
}

// originOf returns the export whose records have the given fields, or "".
func originOf(names []string) Format {
	isOtherField := func(name string) bool { return nameIndex(consulFields, name) < 0 }
	switch {
	case !hasAll(names, "key"):
		return ""
	case hasAll(names, "mod_revision"):
		return Etcd
	case hasAll(names, "lockindex"), hasAll(names, "value", "flags") && !slices.ContainsFunc(names, isOtherField):
		return Consul
	case hasAll(names, "revision", "bucket"), hasAll(names, "revision", "operation"):
		return KV
	}
	return ""
}

// origin is originOf for an item.
func (it item) origin() Format {
	if it.find("mod_revision", "lockindex", "flags", "revision") == "" { // a quick test for most items (BenchmarkEach)
		return ""
	}
	return originOf(slices.Collect(maps.Keys(it.fields)))
}

// isFromKV reports whether an item has the fields and the values that only kv writes.
func (it item) isFromKV() bool {
	switch it.fields["operation"] {
	case "PUT", "DELETE", "PURGE":
		return it.origin() == KV && it.fields["created"] != nil
	}
	return it.fields["format"] == exportMarker
}

// encodingOrigin returns Consul or Etcd if an item has their fields, and otherwise "".
func (it item) encodingOrigin() Format {
	if origin := it.origin(); origin != KV {
		return origin
	}
	return ""
}

// encodedField returns the field in which each record of Consul or etcd has base64.
func (it item) encodedField(origin Format) any {
	if origin == Etcd {
		return it.fields[it.find(keyField)]
	}
	return it.fields[it.find(valueField)]
}

// isDecodableAs reports whether an export could have the content of an item.
func (it item) isDecodableAs(origin Format) bool {
	field := it.encodedField(origin)
	text, isString := field.(string)
	_, err := base64.StdEncoding.DecodeString(text)
	return field == nil || isString && err == nil
}

// isEncodedAs is isDecodableAs, but false for most words, which can be base64 by chance.
func (it item) isEncodedAs(origin Format) bool {
	text, _ := it.encodedField(origin).(string)
	return it.isDecodableAs(origin) && strings.HasSuffix(text, "=") || looksEncoded(text)
}

// looksRandom matches the base64 of most binary data, but not names such as Europe/Paris or readOnly.
var looksRandom = newPattern(`[0-9+].*[a-z].*[A-Z]`)

// isPlainFor reports whether an item has something other than base64 where an export has that.
func (it item) isPlainFor(origin Format) bool {
	field := it.encodedField(origin)
	if text, _ := field.(string); looksRandom().MatchString(text) {
		return !it.isDecodableAs(origin)
	}
	return field != nil && field != "" && !it.isEncodedAs(origin)
}

// reconsiderFormat ends a pass if a record contradicts the format that the first one suggests. Lines
// can be added to an export by hand, also before its first one. So a file is also an export if the
// first record that lacks the guessed key or value field is an entry or a header from kv.
func (d *jsonReader) reconsiderFormat(it item) error {
	if !d.canChangeFormat() {
		return nil
	}
	if d.Format == KV {
		d.noteOperation(it)
		return nil
	}
	origin := it.encodingOrigin()
	switch isExport := d.isExport(); {
	case !isExport && it.isFromKV() && !d.mayBeOrdinary(it):
		d.mixedNote = ""
		d.Format = KV
		d.isConfirmed = true
		return errRestart
	case isExport == (origin != ""):
		return nil
	case !d.isSurveyed:
		return errFormatInDoubt
	case d.mixedNote != "" && !(isExport && it.isPlainFor(d.Format)):
		return nil
	case isExport:
		return d.mixedOriginsError(it.line, d.Format)
	case it.isEncodedAs(origin): // after the end of the survey
		return d.mixedOriginsError(it.line, origin)
	}
	return nil
}

// noteOperation finds a record that counts as a deletion, although the file may only have the field
// names of kv by chance. Any further sign of kv confirms the format.
func (d *jsonReader) noteOperation(it item) {
	operation, _ := it.fields[it.find("operation")].(string)
	isOwn := slices.Contains([]string{"PUT", "DEL", "DELETE", "PURGE"}, strings.ToUpper(operation))
	d.isConfirmed = isOwn || it.isFromKV() || it.find("bucket", "created") != ""
	hasValue := it.fields[it.find(valueField)] != nil || it.fields[it.find("base64")] != nil
	if operation != "" && !hasValue {
		d.export.doubtfulDeletion = it.line
	}
}

// mayBeOrdinary reports whether an item has the fields that the first object has selected. It may then
// resemble a line of kv by chance, as in an audit log.
func (f *File) mayBeOrdinary(it item) bool {
	if f.names == nil {
		return false
	}
	_, hasKey := it.fields[f.names[f.key[0]]]
	if f.value == wholeRecord {
		return hasKey
	}
	_, hasValue := it.fields[f.names[f.value]]
	return hasKey && hasValue
}

// canChangeFormat reports whether records can still change the format.
func (f *File) canChangeFormat() bool {
	return f.detected && !f.isConfirmed && !f.wantsRecords() && !f.Flatten
}

// ordinaryFormat returns the format of records that are no export.
func (f *File) ordinaryFormat() Format {
	if f.shape == recordList {
		return JSON
	}
	return JSONL
}

func (f *File) mixedOriginsError(line int, origin Format) error {
	return lineErrorf(line, "only some records look like an export of %s, which has base64", origin).
		suggest("--format", string(origin)).suggest("--format", string(f.ordinaryFormat()))
}

// doubtExport returns the error of an export, unless later records may show that the file is none.
func (d *jsonReader) doubtExport(err error) error {
	if err != nil && d.canChangeFormat() && !d.isSurveyed {
		return errFormatInDoubt
	}
	return err
}
