package jsonedit

import (
	"bytes"
	"reflect"
)

// misfit is a JSON value that decodes only into Go types that accept any JSON, such as any.
const misfit = `[false,{}]`

// reads reports whether the codec reads a member of the stored document. It replaces the member's
// value by misfit, and decodes the document. The result is unchanged only if the codec ignores the
// member.
func (e Edit[T]) reads(member *node) (isRead bool) {
	defer func() {
		if recover() != nil { // an unmarshaler has asserted the type of the member
			isRead = true
		}
	}()
	stored := e.stored.text
	probed, err := e.codec.Decode([]byte(stored[:member.offset] + misfit + stored[member.offset+len(member.text):]))
	if err != nil {
		return true
	}
	old, _ := e.codec.Decode([]byte(stored))
	return !reflect.DeepEqual(probed, old) && !e.encodeAlike(probed, old)
}

// yields reports whether merged decodes to value, or to what a Get would return after a Put of value.
// edited is the encoding of value.
//
// Equivalent values need not be deeply equal: a time.Time may have a monotonic clock reading, and a
// type may retain the bytes that it was decoded from. So their encodings are compared too. An
// encoding does not show whether an omitted field is nil or empty, so zeroCheck compares that.
func (e Edit[T]) yields(merged, edited []byte, value T) bool {
	got, err := e.codec.Decode(merged)
	if err != nil {
		return false
	}
	if reflect.DeepEqual(&got, &value) {
		return true
	}
	put, err := e.codec.Decode(edited)
	if err != nil {
		return false
	}
	return reflect.DeepEqual(&got, &put) ||
		e.encodeAlike(got, put) && zeroCheck{}.agrees(reflect.ValueOf(&got), reflect.ValueOf(&put), reflect.ValueOf(&value))
}

func (e Edit[T]) encodeAlike(x, y T) bool {
	a, errX := e.codec.Encode(x)
	a = bytes.Clone(a)
	b, errY := e.codec.Encode(y)
	return errX == nil && errY == nil && bytes.Equal(a, b)
}

// A zeroCheck holds the pointers that it has followed, because a decoded value can have cycles.
type zeroCheck map[uintptr]bool

// agrees reports whether, for each encoded field or element of got, IsZero gives the same result as
// for its counterpart in put or in value. A missing counterpart is an invalid reflect.Value, and
// counts as zero.
func (seen zeroCheck) agrees(got, put, value reflect.Value) bool {
	if !put.IsValid() {
		put = reflect.Zero(got.Type())
	}
	if !value.IsValid() {
		value = reflect.Zero(got.Type())
	}
	if isZero := got.IsZero(); isZero != value.IsZero() && isZero != put.IsZero() {
		return false
	}
	switch got.Kind() {
	case reflect.Pointer:
		if !got.IsNil() && !seen[got.Pointer()] {
			seen[got.Pointer()] = true
			defer delete(seen, got.Pointer())
			return seen.agrees(got.Elem(), put.Elem(), value.Elem())
		}
	case reflect.Struct:
		for field, part := range got.Fields() {
			isEncoded := (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
			if i := field.Index[0]; isEncoded && !seen.agrees(part, put.Field(i), value.Field(i)) {
				return false
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range min(got.Len(), put.Len(), value.Len()) {
			if !seen.agrees(got.Index(i), put.Index(i), value.Index(i)) {
				return false
			}
		}
	case reflect.Map:
		for key, part := range got.Seq2() {
			if other := put.MapIndex(key); other.IsValid() && !seen.agrees(part, other, value.MapIndex(key)) {
				return false
			}
		}
	}
	return true
}
