package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLoadWithKeepDoesNotReplaceAnEvictedKey(t *testing.T) {
	onBothBackends(t, func(t *testing.T, kv func(string) result) {
		succeeded(t, kv("add B --max-bucket-size 24KiB --evict"))
		succeeded(t, kv("put B k.000 mine"))
		succeeded(t, kv("load B --keep "+numberedLines(t, 1, 1100, 0, 1))) // more than one batch
		keys := strings.Fields(succeeded(t, kv("ls B")).out)
		require.Contains(t, keys, "k.1099")
		require.NotContains(t, keys, "k.000")
	})
}
