package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRewrittenNumbersAreNoEdit(t *testing.T) {
	for _, format := range []string{"json", "jsonl"} {
		p := newDirectory(t)
		p.kv("add", "B", "--history", "5")
		p.kv("put", "B", "version", "2.50")
		p.kv("put", "B", "price", "7.0")
		p.kv("put", "B", "order", `{"id":9007199254740993,"state":"open"}`)
		export := p.kv("export", "B", "--format", format).out
		edited := strings.NewReplacer("2.50", "2.5", "7.0", `"7"`, "993", "992", "open", "paid").Replace(export)
		load := []string{"load", "B", tempFile(t, "edited", edited), "--original", tempFile(t, "original", export)}

		require.Contains(t, p.kv(load...).err, "numbers in 2 keys (order, version)")
		require.Contains(t, p.kv(append(load, "--json")...).out, "numbers in 2 keys (order, version)")
		require.Len(t, p.history("version"), 1)
		require.Equal(t, "7", p.kv("get", "B", "price", "--raw").out)
		require.Equal(t, `{"id":9007199254740993,"state":"paid"}`, p.kv("get", "B", "order", "--raw").out)
		require.Contains(t, p.kv(load...).err, "Loaded 0 keys")
	}
}
