// Package label describes the handles that programs know only by an interface. Without a
// description, packages fmt and slog would read their fields without a lock.
package label

import (
	"log/slog"
	"reflect"
)

// Of makes a struct that embeds it print as the name of the type T. It takes no space.
type Of[T any] struct{}

func (Of[T]) String() string         { return reflect.TypeFor[T]().String() }
func (l Of[T]) GoString() string     { return l.String() }
func (l Of[T]) LogValue() slog.Value { return slog.StringValue(l.String()) }
