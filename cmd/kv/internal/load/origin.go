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
		f.isConfirmed = true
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

// provenOrigin returns the export that an item is from, if its content agrees with its fields.
func (it item) provenOrigin() Format {
	if it.fields["format"] == exportMarker {
		return KV
	}
	origin := it.origin()
	switch origin {
	case Consul:
		if it.find("lockindex") == "" && !it.hasEncoded(valueField) {
			return ""
		}
	case Etcd:
		if !it.hasEncoded(keyField) {
			return ""
		}
	case KV:
		operation, _ := it.fields[it.find("operation")].(string)
		if it.find(valueField, "base64") == "" && (operation == "" || operation == "PUT") {
			return ""
		}
	}
	return origin
}

// hasEncoded reports whether a field looks like base64.
func (it item) hasEncoded(name string) bool {
	text, _ := it.fields[it.find(name)].(string)
	_, err := base64.StdEncoding.DecodeString(text)
	return err == nil && strings.HasSuffix(text, "=") || looksEncoded(text)
}

// reconsiderFormat makes a file an export if any record proves it, such as one after a line that was
// added by hand. If the first record only resembles an export, a different one casts doubt on that.
func (d *jsonReader) reconsiderFormat(it item) error {
	if d.isConfirmed || !d.detected || d.wantsRecords() || d.Flatten {
		return nil
	}
	proven := it.provenOrigin()
	switch {
	case proven != "" && d.isExport():
		d.isConfirmed = true
	case proven != "":
		d.Format = proven
		d.isConfirmed = true
		return errRestart
	case d.isExport() && it.origin() == "":
		return errFormatInDoubt
	}
	return nil
}

// doubtExport returns the error of an export, unless later records may show that the file is none.
func (d *jsonReader) doubtExport(err error) error {
	if err != nil && d.detected && !d.isConfirmed {
		return errFormatInDoubt
	}
	return err
}
