// Package jsonstring writes entries and strings as JSON without reflection.
// It serves kvhttp and the kv command. The packages that kv imports use jsonquote instead.
package jsonstring

import "github.com/revkv/kv/internal/base/jsonquote"

// Append is [jsonquote.Append].
func Append[T string | []byte](to []byte, text T) []byte { return jsonquote.Append(to, text) }
