package jsonedit

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// JSON does not show whether an object is a struct or a map. But the codec treats all entries of a map
// alike, so one question to it answers for all, and a missing entry has been deleted, not cleared.
// Without that knowledge, an edit would decode the document for each entry that it removes.

// names has the names in a Go value.
type names struct {
	keys   map[string]bool // of its maps
	fields map[string]bool // of its structs, with and without tags, in lower case
}

// namesIn returns the names in the decoded form of the stored document.
func (e Edit[T]) namesIn() names {
	old, _ := e.codec.Decode([]byte(e.stored.text))
	n := names{keys: map[string]bool{}, fields: map[string]bool{}}
	n.add(reflect.ValueOf(&old).Elem(), map[reference]bool{})
	return n
}

// A reference is a pointer, a map or a slice. A decoded value can have cycles through those.
type reference struct {
	t       reflect.Type
	address uintptr
}

func (n names) add(v reflect.Value, seen map[reference]bool) {
	if kind := v.Kind(); kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice {
		if seen[reference{v.Type(), v.Pointer()}] {
			return
		}
		seen[reference{v.Type(), v.Pointer()}] = true
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		n.add(v.Elem(), seen)
	case reflect.Struct:
		for field, part := range v.Fields() {
			tag, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			n.fields[strings.ToLower(tag)] = true
			n.fields[strings.ToLower(field.Name)] = true
			n.add(part, seen)
		}
		n.addWrappedKeys(v)
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			n.add(v.Index(i), seen)
		}
	case reflect.Map:
		for key, element := range v.Seq2() {
			if key.CanInterface() {
				text, _ := json.Marshal(key.Interface())
				n.keys[unquote(string(text))] = true
			}
			n.add(element, seen)
		}
	}
}

// addWrappedKeys adds the keys of a struct that is only an unexported map (BenchmarkEditOfHiddenMaps).
// Beside other fields, such a map can be a note about those, whose keys name no entries.
func (n names) addWrappedKeys(wrapper reflect.Value) {
	if wrapper.NumField() != 1 || wrapper.Field(0).Kind() != reflect.Map || wrapper.Field(0).CanInterface() {
		return
	}
	for key := range wrapper.Field(0).Seq() {
		n.keys[fmt.Sprint(key)] = true
	}
}

// isEntry reports whether a node is an entry of a map. A name that could also be a field is none. The
// size of the object reveals the maps that an unmarshaler hides.
func (m *merger) isEntry(n *node) bool {
	isKey := n.parent.isObject() && (m.names().keys[n.name] || len(n.parent.members()) > maxFields)
	return isKey && !m.names().fields[strings.ToLower(n.name)]
}

// isMapInField reports whether an object is a map, and the value of a field.
func (m *merger) isMapInField(object *node) bool {
	return object.parent.isObject() && !m.isEntry(object) && slices.ContainsFunc(object.members(), m.isEntry)
}

// path identifies the field of a Go type that a node corresponds to. It omits array indexes and the
// keys of maps, so that their elements share one path. Decoding the document once per path then takes
// linear time, not quadratic. A cautious merge drops stored data at a path, so it keeps the keys of
// small maps: the entries that the edit has not changed then keep that data.
func (m *merger) path(n *node) string {
	path := n.quotedName
	for p := n.parent; p != nil && p.parent != nil; p = p.parent {
		path = "/" + path
		if !m.isEntry(p) || m.isCautious && len(p.parent.parts()) <= maxFields {
			path = p.quotedName + path
		}
	}
	return path
}
