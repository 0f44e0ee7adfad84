package typed

import (
	"cmp"
	"fmt"
	"reflect"
	"time"

	"github.com/revkv/kv"
)

// This file normalizes and compares the names of groups, which can have any comparable type.
//
// The operator == also compares the location and the monotonic reading of a time, and decoding keeps
// neither. So an index converts each time in the name of a group to UTC, when it adds a row and when it
// looks for the group. That leaves one representation for each instant.

// normalize returns the name under which the index keeps a group, and an error if no query can select it.
func (x *Index[T, G, O]) normalize(name G) (G, error) {
	if !x.mayHaveTimes {
		return name, nil
	}
	normal := new(name) // only this path allocates
	err := convertTimes(reflect.ValueOf(normal).Elem())
	return *normal, err
}

// isTime reports whether t is time.Time, a type that is defined as one, or a struct of only such a field.
func isTime(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && (t.ConvertibleTo(timeType) || t.NumField() == 1 && isTime(t.Field(0).Type))
}

// mayHaveTimes reports whether convertTimes can have an effect on a value of a comparable type.
func mayHaveTimes(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Interface:
		return true
	case reflect.Pointer:
		return isTime(t.Elem())
	case reflect.Array:
		return mayHaveTimes(t.Elem())
	case reflect.Struct:
		for field := range t.Fields() {
			if mayHaveTimes(field.Type) {
				return true
			}
		}
	}
	return isTime(t)
}

// convertTimes converts the times in an addressable value to UTC. It rejects a pointer to a time, which
// is equal only to itself.
func convertTimes(v reflect.Value) error {
	switch t := v.Type(); {
	case isTime(t):
		*timeIn(v) = timeIn(v).UTC()
		return nil
	case t.Kind() == reflect.Pointer && isTime(t.Elem()) && !v.IsNil():
		return &kv.OptionError{Op: "query", Option: "the group", Reason: fmt.Sprintf("has a %v, which is compared by its address: use a %v", t, t.Elem())}
	case t.Kind() == reflect.Interface && !v.IsNil():
		content := contentOf(v)
		err := convertTimes(content)
		exported(v).Set(content)
		return err
	}
	for i := range numParts(v) {
		if err := convertTimes(partOf(v, i)); err != nil {
			return err
		}
	}
	return nil
}

// compareNames compares two addressable values of one comparable type.
func compareNames(a, b reflect.Value) int {
	switch kind := a.Kind(); {
	case kind == reflect.String:
		return cmp.Compare(a.String(), b.String())
	case a.CanInt():
		return cmp.Compare(a.Int(), b.Int())
	case a.CanUint():
		return cmp.Compare(a.Uint(), b.Uint())
	case a.CanFloat():
		return cmp.Compare(a.Float(), b.Float())
	case kind == reflect.Bool:
		return compareBools(a.Bool(), b.Bool())
	case isTime(a.Type()):
		return timeIn(a).Compare(*timeIn(b))
	case kind == reflect.Interface && (a.IsNil() || b.IsNil()):
		return compareBools(!a.IsNil(), !b.IsNil())
	case kind == reflect.Interface && a.Elem().Type() != b.Elem().Type():
		return cmp.Compare(a.Elem().Type().String(), b.Elem().Type().String())
	case kind == reflect.Interface:
		return compareNames(contentOf(a), contentOf(b))
	}
	for i := range numParts(a) {
		if c := compareNames(partOf(a, i), partOf(b, i)); c != 0 {
			return c
		}
	}
	return 0
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// numParts returns the number of fields of a struct, or the length of an array.
func numParts(v reflect.Value) int {
	switch v.Kind() {
	case reflect.Array:
		return v.Len()
	case reflect.Struct:
		return v.NumField()
	}
	return 0
}

func partOf(v reflect.Value, i int) reflect.Value {
	if v.Kind() == reflect.Array {
		return v.Index(i)
	}
	return v.Field(i)
}

// The name of a group is often a struct with unexported fields, which package reflect lets no caller
// copy or set. So the next functions reach a value through its address.

// timeIn returns the address of a value whose type satisfies isTime.
func timeIn(v reflect.Value) *time.Time { return (*time.Time)(v.Addr().UnsafePointer()) }

func exported(v reflect.Value) reflect.Value {
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
}

// contentOf returns an addressable copy of the value in an interface.
func contentOf(v reflect.Value) reflect.Value {
	return reflect.ValueOf(pointerTo(exported(v).Elem())).Elem()
}
