package typed

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// A maskFinder finds the marshalers with pointer receivers that lose data of a value.
//
// Comparing the whole value with its decoded form would not do, because many values that are stored
// rightly come back changed: a time loses its monotonic reading, and an int in an interface becomes a
// float64. So the finder tests each marshaler on its own part of the value.
type maskFinder struct {
	roles      map[reflect.Type]role
	hasStrings bool // a suspect is a string type
	hasPairs   bool // a type has an unmarshaler, and a marshaler with a pointer receiver
}

// A role says what the finder does with the values of a type.
type role int

const (
	ignored   role = iota
	container      // it can contain a suspect
	suspect        // it has a marshaler with a pointer receiver, and data that this can hide
)

func newMaskFinder(t reflect.Type) *maskFinder {
	f := &maskFinder{roles: map[reflect.Type]role{}}
	f.add(t)
	return f
}

// add assigns the roles of t and the types in it, and returns that of t.
func (f *maskFinder) add(t reflect.Type) role {
	if known, ok := f.roles[t]; ok {
		return known
	}
	if t.Kind() != reflect.Pointer && hasValueMarshaler(t) {
		return ignored
	}
	f.roles[t] = container // for the parts of a recursive type
	result := ignored
	parts := partsOf(t)
	for _, part := range parts {
		if f.add(part) != ignored {
			result = container
		}
	}
	if pointer := reflect.PointerTo(t); isMarshaler(pointer) {
		f.hasPairs = f.hasPairs || isUnmarshaler(pointer)
		if t.Kind() != reflect.Struct || len(parts) > 0 || isString(t) {
			result = suspect
			f.hasStrings = f.hasStrings || isString(t)
		}
	}
	f.roles[t] = result
	return result
}

// partsOf returns the types of the fields or elements that package json encodes for t.
func partsOf(t reflect.Type) (parts []reflect.Type) {
	switch t.Kind() {
	case reflect.Struct:
		for field := range t.Fields() {
			if isEncoded(field) {
				parts = append(parts, field.Type)
			}
		}
	case reflect.Array, reflect.Map, reflect.Pointer, reflect.Slice:
		parts = append(parts, t.Elem())
	}
	return parts
}

// isString reports whether t is a string, or a struct that only wraps an unexported one.
func isString(t reflect.Type) bool {
	if t.Kind() == reflect.Struct && t.NumField() == 1 && !t.Field(0).IsExported() {
		t = t.Field(0).Type
	}
	return t.Kind() == reflect.String
}

// findAddressable is find for the result of the function addressable.
func (f *maskFinder) findAddressable(v reflect.Value) reflect.Type {
	if v.Kind() != reflect.Map || f.roles[v.Type()] != container {
		return f.find(v, true)
	}
	for _, element := range v.Seq2() {
		if masked := f.findAddressable(element); masked != nil {
			return masked
		}
	}
	return nil
}

// find returns the type of a part of v whose marshaler is called and loses data, or nil. forced says
// that the codec makes v addressable, so that marshalers are called which json.Marshal would skip.
//
// Where json.Marshal itself calls a marshaler, only strings are tested. Programs rely on the others
// to omit fields, or to round times.
func (f *maskFinder) find(v reflect.Value, forced bool) reflect.Type {
	if !v.IsValid() || f.roles[v.Type()] == ignored {
		return nil
	}
	if t := v.Type(); f.roles[t] == suspect && v.CanInterface() && (forced || v.CanAddr()) {
		if (forced || isString(t)) && isMasked(v) {
			return t
		}
		return nil
	}
	switch v.Kind() {
	case reflect.Pointer:
		return f.find(v.Elem(), false)
	case reflect.Struct:
		for field, part := range v.Fields() {
			if !isEncoded(field) || strings.Contains(field.Tag.Get("json"), ",omit") && part.IsZero() {
				continue
			}
			if masked := f.find(part, forced); masked != nil {
				return masked
			}
		}
	case reflect.Array, reflect.Map, reflect.Slice:
		for _, element := range v.Seq2() {
			if masked := f.find(element, forced && v.Kind() == reflect.Array); masked != nil {
				return masked
			}
		}
	}
	return nil
}

// isMasked reports whether the marshaler of v, which has a pointer receiver, loses data.
func isMasked(v reflect.Value) bool {
	t := v.Type()
	if t.Kind() == reflect.Struct && isString(t) {
		return isMaskedWrapper(v)
	}
	plain, err := json.Marshal(v.Interface())
	if err != nil {
		return false
	}
	if isUnmarshaler(reflect.PointerTo(t)) && !keepsFields(t, plain, plain) {
		return false // the pair of methods defines the only readable form
	}
	return !keepsFields(t, marshalCopy(v), plain)
}

// isMaskedWrapper is isMasked for a struct with an unexported string, which the default encoding
// lacks too. A mask shows in an output that ignores the string.
func isMaskedWrapper(v reflect.Value) bool {
	data := marshalCopy(v)
	if !bytes.Equal(data, marshalCopy(reflect.Zero(v.Type()))) {
		return false
	}
	decoded := reflect.New(v.Type())
	return json.Unmarshal(data, decoded.Interface()) != nil || !decoded.Elem().Equal(v)
}

// marshalCopy encodes an addressable copy of v. It returns nil after an error.
func marshalCopy(v reflect.Value) []byte {
	p := reflect.New(v.Type())
	p.Elem().Set(v)
	data, _ := json.Marshal(p.Interface())
	return data
}

// keepsFields reports whether data decodes to a t whose default encoding is equivalent to plain.
func keepsFields(t reflect.Type, data, plain []byte) bool {
	decoded := reflect.New(t)
	if json.Unmarshal(data, decoded.Interface()) != nil {
		return false
	}
	again, err := json.Marshal(decoded.Elem().Interface())
	return err == nil && sameJSON(again, plain)
}

// sameJSON reports whether two documents differ only in ways that any round trip can cause: in the
// order of fields, in escapes, in digits beyond a float64, or by null for an empty array or object.
func sameJSON(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, errX := decodeJSON[any](a)
	y, errY := decodeJSON[any](b)
	return errX == nil && errY == nil && sameTree(x, y)
}

func sameTree(x, y any) bool {
	if x == nil {
		x, y = y, x
	}
	switch x := x.(type) {
	case map[string]any:
		other, ok := y.(map[string]any)
		return (ok || y == nil) && maps.EqualFunc(x, other, sameTree)
	case []any:
		other, ok := y.([]any)
		return (ok || y == nil) && slices.EqualFunc(x, other, sameTree)
	}
	return x == y
}
