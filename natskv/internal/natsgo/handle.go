package natsgo

import (
	"cmp"
	"reflect"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A Handle is what a bucket of the client uses to reach its stream. The methods of the bucket
// neither return nor send headers.
type Handle struct {
	JetStream   jetstream.JetStream
	Push        nats.JetStreamContext // creates the consumers of watchers
	Stream      string
	ReadPrefix  string // precedes the key in the subject of a stored message
	WritePrefix string // precedes the key in the subject of a write
}

// HandleOf returns the handle of a bucket of the client. It returns nil for other buckets, and for
// wrappers, which must see every call.
func HandleOf(b jetstream.KeyValue) *Handle {
	v := reflect.ValueOf(b)
	if v.Kind() != reflect.Pointer || v.Type().Elem().PkgPath() != reflect.TypeFor[jetstream.KeyValue]().PkgPath() {
		return nil
	}
	var h Handle
	var putPrefix, apiPrefix string
	var usesAPIPrefix bool
	known := readField(v, "js", &h.JetStream) &&
		readField(v, "pushJS", &h.Push) &&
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

// readField copies an unexported field, and reports whether it exists with that type.
func readField[T any](v reflect.Value, name string, into *T) (ok bool) {
	field := fieldOf(v, name)
	if !field.CanAddr() {
		return false
	}
	*into, ok = reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Interface().(T)
	return ok
}
