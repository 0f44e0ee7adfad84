//go:build goexperiment.jsonv2

package typed

import (
	"encoding/json/v2"
	"reflect"
)

// Package json is built on its second version here, and calls the methods of that version too.
func init() {
	marshalerTypes = []reflect.Type{reflect.TypeFor[json.MarshalerTo](), jsonMarshaler, textAppender, textMarshaler}
	unmarshalerTypes = append(unmarshalerTypes, reflect.TypeFor[json.UnmarshalerFrom]())
}
