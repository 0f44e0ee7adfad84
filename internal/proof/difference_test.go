package proof

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// difference returns the lines in which the found contents differ from the closest allowed ones.
func difference(found string, allowed ...string) string {
	var closest []string
	for i, want := range allowed {
		lines := slices.Concat(linesOnlyIn(want, found, "- "), linesOnlyIn(found, want, "+ "))
		if i == 0 || len(lines) < len(closest) {
			closest = lines
		}
	}
	if len(closest) == 0 {
		return "the lines are in another order:\n" + found
	}
	return "differences from the closest allowed state (- missing, + unexpected):\n" + strings.Join(closest, "\n")
}

// linesOnlyIn returns the lines of a text that another one lacks, each after a sign.
func linesOnlyIn(text, other, sign string) (lines []string) {
	count := map[string]int{}
	for line := range strings.Lines(other) {
		count[line]++
	}
	for line := range strings.Lines(text) {
		count[line]--
		if count[line] < 0 {
			lines = append(lines, sign+strings.TrimSpace(line))
		}
	}
	return lines
}

func TestDifferenceIsFromTheClosestState(t *testing.T) {
	got := difference("1 a=1\n2 a=2\nnext 4\n", "1 a=1\nnext 2\n", "2 a=2\nnext 4\n", "3 b=1\n")
	require.Equal(t, []string{"+ 1 a=1"}, strings.Split(got, "\n")[1:])
	require.Contains(t, difference("next 2\n", "1 a=1\nnext 2\n"), "\n- 1 a=1")
	require.Contains(t, difference("a\nb\n", "b\na\n"), "another order")
}
