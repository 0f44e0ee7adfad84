package ui

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecommendedCommandsGetTheKeyFile(t *testing.T) {
	s := &Screen{KeyFile: "k"}
	for message, want := range map[string]string{
		"To use it: kv ls --dir d\nOr: kv get b -- -k":  "To use it: kv ls --key-file k --dir d\nOr: kv get --key-file k b -- -k",
		`"kv verify repo" lists them, and "kv refill".`: `"kv verify --key-file k repo" lists them, and "kv refill".`,
		"a copy: kv repair new --key-file <file>":       "a copy: kv repair new --key-file k",
	} {
		require.Equal(t, want, s.withKeyFile(message))
		require.Equal(t, message, new(Screen).withKeyFile(message))
	}
	for _, unchanged := range []string{
		"To list them: kv ls --key-file k", "First: kv ls --key-file=k", `see "kv help encryption"`,
		`a repository of "kv backup --keep"`, `written by "kv backup" or "kv export"`, "Usage: kv ls [flags]",
		"Error: kv serve does not support --jetstream", "Note: other kv commands",
	} {
		require.Equal(t, unchanged, s.withKeyFile(unchanged))
	}
}
