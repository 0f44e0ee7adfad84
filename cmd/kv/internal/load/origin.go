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
	if it.find("mod_revision", "lockindex", "flags", "revision") == "" { // BenchmarkEach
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

// isEncodedAs reports whether an item looks like base64 where Consul or etcd has it.
func (it item) isEncodedAs(origin Format) bool {
	name := valueField
	if origin == Etcd {
		name = keyField
	}
	text, _ := it.fields[it.find(name)].(string)
	_, err := base64.StdEncoding.DecodeString(text)
	return err == nil && strings.HasSuffix(text, "=") || looksEncoded(text)
}

// reconsiderFormat ends a pass if a record contradicts the format that the first one suggests. Lines
// can be added to an export by hand, also before its first one.
func (d *jsonReader) reconsiderFormat(it item) error {
	switch {
	case !d.canChangeFormat():
		return nil
	case d.isExport() && it.encodingOrigin() == "", !d.isExport() && it.encodingOrigin() != "":
		return errFormatInDoubt
	case it.isFromKV():
		d.Format = KV
		return errRestart
	}
	return nil
}

// canChangeFormat reports whether later records can still change the format.
func (f *File) canChangeFormat() bool {
	return f.detected && !f.isConfirmed && f.Format != KV && !f.wantsRecords() && !f.Flatten
}

// doubtExport returns the error of an export, unless later records may show that the file is none.
func (d *jsonReader) doubtExport(err error) error {
	if err != nil && d.canChangeFormat() {
		return errFormatInDoubt
	}
	return err
}
