package natsgo

import (
	"cmp"
	"reflect"

	"github.com/nats-io/nats.go/jetstream"
)

// A Handle is what a bucket of the client uses to reach its stream. The methods of the bucket
// neither return nor send headers.
type Handle struct {
	JetStream   jetstream.JetStream
	Stream      string
	ReadPrefix  string // precedes the key in the subject of a stored message
	WritePrefix string // precedes the key in the subject of a write
}

// HandleOf returns the handle of a bucket of the client. It returns nil for other buckets, and for
// wrappers, which must see every call.
func HandleOf(b jetstream.KeyValue) *Handle {
	if !IsOfClient(b) {
		return nil
	}
	v := reflect.ValueOf(b)
	var h Handle
	var putPrefix, apiPrefix string
	var usesAPIPrefix bool
	known := readField(v, "js", &h.JetStream) &&
		readField(v, "streamName", &h.Stream) &&
		readField(v, "pre", &h.ReadPrefix) &&
		readField(v, "putPre", &putPrefix) &&
		readField(v, "useJSPfx", &usesAPIPrefix) &&
		readField(fieldOf(fieldOf(v, "js"), "opts"), "apiPrefix", &apiPrefix)
	if !known {
		return nil
	}
	h.WritePrefix = cmp.Or(putPrefix, h.ReadPrefix)
	if usesAPIPrefix {
		h.WritePrefix = apiPrefix + h.WritePrefix
	}
	return &h
}

// IsOfClient reports whether package jetstream implements a bucket or an entry.
func IsOfClient(value any) bool {
	t := reflect.TypeOf(value)
	return t != nil && t.Kind() == reflect.Pointer && t.Elem().PkgPath() == reflect.TypeFor[jetstream.KeyValue]().PkgPath()
}

// readField copies an unexported field, and reports whether it exists with that type.
func readField[T any](v reflect.Value, name string, into *T) (ok bool) {
	field := fieldOf(v, name)
	if !field.CanAddr() {
		return false
	}
	*into, ok = reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Interface().(T)
	return ok
}
