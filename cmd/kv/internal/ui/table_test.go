package ui

import (
	"strings"
	"testing"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/stretchr/testify/require"
)

// A table fits the terminal, and loses nothing of its cells.
func TestTableFits(t *testing.T) {
	long := strings.Repeat("key.", 30) + "end"
	rows := [][]any{
		{"Key1", 1, "PUT", "2026-12-18 18:06:45", 6, "Value1"},
		{long, 12345678, "PURGE", "2026-12-18 18:06:45", 123456, strings.Repeat("some words ", 4)},
		{"größe", 3, "PUT", "2026-12-18 18:06:45", 6, "世界世界世界世界世界世界世界世界世界世界世界世界世界世界世界世界世界世界世界世界"},
	}
	for _, width := range []int{40, 60, 80, 200, 0} {
		table := (&Screen{Width: width}).NewTable("History for Bucket1 > "+long, "Key", "Revision", "Op", "Created", "Length", "Value")
		for _, row := range rows {
			table.Add(row...)
		}
		rendered := table.Render()
		if width > 0 {
			require.LessOrEqual(t, text.LongestLineLen(rendered), width, "\n%s", rendered)
		}
		require.Equal(t, 2*strings.Count(long, "k"), strings.Count(strings.Replace(rendered, "Bucket1", "", 1), "k"), "\n%s", rendered)
		require.Equal(t, 20, strings.Count(rendered, "界"), "\n%s", rendered)
		for _, word := range []string{"Revision", "2026-12-18", "12345678", "Value1"} {
			require.Contains(t, rendered, word)
		}
	}
}

func TestWrapKeepsLinesAndSpaces(t *testing.T) {
	require.Equal(t, "a: 1\nb: 2\nc  d e\nf", wrap("a: 1\nb: 2\nc  d ef", 6))
}
