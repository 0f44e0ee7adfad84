package store_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

// A value that looks like headers stays the value.
func TestHeadersOfARecord(t *testing.T) {
	const text = "a: b\r\n\r\nc"
	r := store.Record{Operation: store.Put, Value: []byte(text)}
	for _, headers := range []map[string][]string{nil, {"Author": {"ann", "bob"}}, {"Other": {""}}} {
		r.SetHeaders(headers)
		got, value := r.Split()
		require.Equal(t, headers, got)
		require.Equal(t, text, string(value))
		require.Equal(t, store.Put, r.Operation.Kind())
	}
}
