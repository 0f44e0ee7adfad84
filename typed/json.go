package typed

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
)

// JSON returns a codec that uses package encoding/json. It encodes a value as json.Marshal(value)
// does, which skips MarshalJSON and MarshalText methods with pointer receivers. If that would lose
// data, as with a [math/big.Int] field, it calls those methods too.
//
// Package json cannot call such a method on the elements of a map inside T. Encode returns an error
// if that would make the value unreadable; use pointers as the elements.
func JSON[T any]() Codec[T] {
	var found pointerMarshalers
	found.search(reflect.TypeFor[T](), false, map[searched]bool{})
	codec := Codec[T]{
		Encode: func(value T) ([]byte, error) { return json.Marshal(value) },
		Decode: decodeJSON[T],
	}
	if found.any {
		codec.Encode = func(value T) ([]byte, error) { return encodeAddressable(value, found.inMap) }
	}
	return codec
}

func decodeJSON[T any](data []byte) (value T, err error) {
	err = json.Unmarshal(data, &value)
	return value, err
}

// encodeAddressable encodes a value whose type has marshalers with pointer receivers. inMap is
// such a type in the elements of a map, or nil.
func encodeAddressable[T any](value T, inMap reflect.Type) ([]byte, error) {
	data, err := json.Marshal(addressable(&value))
	if plain, ok := encodeDefault(value, data); ok {
		return plain, nil
	}
	if err != nil || inMap == nil {
		return data, err
	}
	if _, err := decodeJSON[T](data); err != nil {
		return nil, fmt.Errorf("a map needs pointers to encode elements with %v: %w", inMap, err)
	}
	return data, nil
}

// encodeDefault encodes a value without the marshalers that have pointer receivers. It is ok if
// that loses nothing: the result decodes to a value for which they yield want, as they do for the
// original. If they fail for the original, want is nil.
func encodeDefault[T any](value T, want []byte) (data []byte, ok bool) {
	data, err := json.Marshal(value)
	if err != nil {
		return nil, false
	}
	decoded, err := decodeJSON[T](data)
	if err != nil {
		return nil, false
	}
	got, _ := json.Marshal(addressable(&decoded)) // nil after an error, like want
	return data, bytes.Equal(got, want)
}

// addressable returns p, or a map of pointers to the elements if p points to a map.
func addressable(p any) any {
	m := reflect.ValueOf(p).Elem()
	if m.Kind() != reflect.Map || m.IsNil() || isMarshaler(reflect.TypeOf(p)) {
		return p
	}
	element := m.Type().Elem()
	pointers := reflect.MakeMapWithSize(reflect.MapOf(m.Type().Key(), reflect.TypeFor[any]()), m.Len())
	for key, value := range m.Seq2() {
		copied := reflect.New(element)
		copied.Elem().Set(value)
		pointers.SetMapIndex(key, reflect.ValueOf(addressable(copied.Interface())))
	}
	return pointers.Interface()
}

// pointerMarshalers describes the marshalers with pointer receivers that package json would skip in
// a value of some type.
type pointerMarshalers struct {
	any   bool
	inMap reflect.Type // one of them in the elements of a map, or nil
}

type searched struct {
	reflect.Type
	inMap bool
}

// search visits t and the types in it. inMap says that a value of t is part of a map element.
func (found *pointerMarshalers) search(t reflect.Type, inMap bool, seen map[searched]bool) {
	if seen[searched{t, inMap}] || t.Implements(jsonMarshaler) {
		return
	}
	seen[searched{t, inMap}] = true
	pointer := reflect.PointerTo(t)
	if t.Implements(textMarshaler) && !pointer.Implements(jsonMarshaler) {
		return
	}
	if isMarshaler(pointer) {
		found.any = true
		if inMap {
			found.inMap = t
		}
		return
	}
	switch t.Kind() {
	case reflect.Struct:
		for field := range t.Fields() {
			if (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-" {
				found.search(field.Type, inMap, seen)
			}
		}
	case reflect.Array:
		found.search(t.Elem(), inMap, seen)
	case reflect.Map:
		found.search(t.Elem(), true, seen)
	case reflect.Pointer, reflect.Slice: // their elements are addressable
		found.search(t.Elem(), false, seen)
	}
}

var (
	jsonMarshaler = reflect.TypeFor[json.Marshaler]()
	textMarshaler = reflect.TypeFor[encoding.TextMarshaler]()
)

func isMarshaler(t reflect.Type) bool {
	return t.Implements(jsonMarshaler) || t.Implements(textMarshaler)
}
