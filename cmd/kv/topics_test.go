package main

import (
	"bufio"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// The main help names each topic, which fits a usual terminal and is not a command.
func TestHelpTopics(t *testing.T) {
	_, list, found := strings.Cut(about, "also has the topics")
	require.True(t, found)
	for name, text := range helpTopics {
		require.Contains(t, list, name)
		shown := done(t, t.TempDir(), "", "help", name)
		require.Equal(t, strings.TrimSpace(text), strings.TrimSpace(shown))
		for line := range strings.Lines(text) {
			require.LessOrEqual(t, len(strings.TrimRight(line, "\n")), helpWidth, line)
		}
		screen := &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: io.Discard}
		require.Equal(t, statusUsage, run(t.Context(), []string{name, "Bucket1"}, screen))
	}
}
