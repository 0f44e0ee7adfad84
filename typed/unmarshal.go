package typed

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"reflect"
	"slices"
	"sync"
)

// A type is plain if package json decodes it without calling code of the program. Decoding it then has
// no side effects, never panics, and retains no input. So it can be repeated, and can run concurrently.

// purePackages are known to have only unmarshalers with those properties.
var purePackages = []string{
	"time", "uuid", "net", "net/netip", "math/big", "encoding/json", "encoding/json/jsontext", "github.com/google/uuid",
}

var plainTypes sync.Map // the results of isPlain, by reflect.Type

func isPlain(t reflect.Type) bool {
	plain, ok := plainTypes.Load(t)
	if !ok {
		plain = !callsProgram(t, map[reflect.Type]bool{})
		plainTypes.Store(t, plain)
	}
	return plain.(bool)
}

// callsProgram reports whether t or a type in it has an unmarshaler outside of purePackages, or can panic.
// Interfaces do not count, because they are nil in the zero value that is decoded into.
func callsProgram(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	if isUnmarshaler(reflect.PointerTo(t)) {
		return !slices.Contains(purePackages, t.PkgPath())
	}
	switch t.Kind() {
	case reflect.Map:
		return callsProgram(t.Key(), seen) || callsProgram(t.Elem(), seen)
	case reflect.Pointer, reflect.Array, reflect.Slice:
		return callsProgram(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			// Package json panics on an embedded pointer to an unexported type, if its tag gives it a name.
			if field.Anonymous && !field.IsExported() && field.Type.Kind() == reflect.Pointer && field.Tag != "" {
				return true
			}
			if isEncoded(field) && callsProgram(field.Type, seen) {
				return true
			}
		}
	}
	return false
}

// onePass omits the validation with which json.Unmarshal begins. It rejects more inputs, and with other
// errors, but decodes the inputs that it accepts to the same values.
var onePass = jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))

// unmarshalPlain is json.Unmarshal for a pointer to the zero value of a plain type. It reads valid data
// only once (BenchmarkFirstPage in the module bench), and leaves all errors to json.Unmarshal.
func unmarshalPlain(data []byte, p any) error {
	if jsonv2.Unmarshal(data, p, onePass) == nil {
		return nil
	}
	reflect.ValueOf(p).Elem().SetZero()
	return json.Unmarshal(data, p)
}
