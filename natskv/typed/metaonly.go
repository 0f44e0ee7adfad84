package typed

import (
	"reflect"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// detectMetaOnly appends an option that records whether opts include MetaOnly. An entry does not
// reveal that: without its value it looks like an entry with an empty value.
//
// An option of nats.go is a function that sets fields of an unexported struct. Only reflection can
// create another such function, which reads the field.
func detectMetaOnly(opts []jetstream.WatchOpt, metaOnly *bool) []jetstream.WatchOpt {
	t := reflect.TypeOf(jetstream.MetaOnly())
	if len(opts) == 0 || t.Kind() != reflect.Func {
		return opts
	}
	read := reflect.MakeFunc(t, func(args []reflect.Value) []reflect.Value {
		if f := args[0].Elem().FieldByName("metaOnly"); f.Kind() == reflect.Bool {
			*metaOnly = f.Bool()
		}
		return []reflect.Value{reflect.Zero(t.Out(0))}
	})
	return append(slices.Clip(opts), read.Interface().(jetstream.WatchOpt))
}
