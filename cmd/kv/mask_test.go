package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Times differ from run to run, and so does their width: see created.go.

// times matches the times in the output.
var times = regexp.MustCompile(strings.Join([]string{
	`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)`,
	wholeSeconds + timeSuffix,
}, "|"))

const (
	wholeSeconds = `\d{4}-\d\d-\d\d \d\d:\d\d:\d\d`
	timeSuffix   = `(?:\.\d{9})?(?:[+-]\d\d:\d\d)?`
)

var (
	// listedTime matches the start of a line in the history of a bucket.
	listedTime = regexp.MustCompile(`(?m)^(Revision  Created {12}|[ \d]{8}  ` + wholeSeconds + `)` + timeSuffix + `(?: {6}| {10}| {16})?(  \S)`)
	box        = regexp.MustCompile(`(?s)╭.*?╯`)
	// timeCell matches a line of a table's column of times, and captures what whole seconds need.
	timeCell = regexp.MustCompile(`^(─{20}| {20}| Created {12}| ` + wholeSeconds + `)` + timeSuffix + `[ ─]*([ ─])$`)
	// cell matches a border of a table, and the text after it.
	cell = regexp.MustCompile(`[│├┬┼┤╰┴╯][^│├┬┼┤╰┴╯]*`)
)

// masked returns a text without times.
func masked(text string) string { return times.ReplaceAllString(withNarrowTimes(text), "time") }

// withNarrowTimes returns a text as it would be if all its columns of times had whole seconds.
func withNarrowTimes(text string) string {
	return box.ReplaceAllStringFunc(listedTime.ReplaceAllString(text, "$1$2"), narrowTable)
}

// narrowTable is withNarrowTimes for a table with a title. It removes the same width from each
// line, so a table that was misaligned stays so.
func narrowTable(table string) string {
	const top, title, firstRule, header = 0, 1, 2, 3
	lines := strings.Split(table, "\n")
	if len(lines) <= header {
		return table
	}
	names := cell.FindAllString(lines[header], -1)
	column := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, "│ Created ") })
	if column < 0 {
		return table
	}
	excess := len(names[column]) - len("│ "+time.DateTime+" ")
	if excess <= 0 {
		return table
	}
	lines[top] = strings.Replace(lines[top], "─", "", excess)
	margin := strings.Repeat(" ", excess/2)
	lines[title] = strings.NewReplacer("│"+margin, "│", margin+"│", "│").Replace(lines[title])
	for i := firstRule; i < len(lines); i++ {
		cells := cell.FindAllString(lines[i], -1)
		if column >= len(cells) {
			return table
		}
		text := []rune(cells[column])
		if len(text) != len([]rune(names[column])) {
			return table
		}
		cells[column] = string(text[0]) + timeCell.ReplaceAllString(string(text[1:]), "$1$2")
		lines[i] = strings.Join(cells, "")
	}
	return strings.Join(lines, "\n")
}

func TestWithNarrowTimes(t *testing.T) {
	const wide = `
╭─────────────────────────────────────────────╮
│                   History                   │
├─────┬───────────────────────────────┬───────┤
│ Key │ Created                       │ Value │
├─────┼───────────────────────────────┼───────┤
│ a   │ 2026-11-22 17:08:25.000000001 │ one   │
│     │                               │ two   │
│ a   │ 2026-11-22 17:08:25           │       │
╰─────┴───────────────────────────────┴───────╯
Revision  Created                        Op      Key: Value
       2  2026-11-22 17:08:25.000000001  PUT     a: 1
       3  2026-11-22 17:08:25            DELETE  a
`
	const narrow = `
╭───────────────────────────────────╮
│              History              │
├─────┬─────────────────────┬───────┤
│ Key │ Created             │ Value │
├─────┼─────────────────────┼───────┤
│ a   │ 2026-11-22 17:08:25 │ one   │
│     │                     │ two   │
│ a   │ 2026-11-22 17:08:25 │       │
╰─────┴─────────────────────┴───────╯
Revision  Created              Op      Key: Value
       2  2026-11-22 17:08:25  PUT     a: 1
       3  2026-11-22 17:08:25  DELETE  a
`
	require.Equal(t, narrow, withNarrowTimes(wide))
	require.Equal(t, narrow, withNarrowTimes(narrow))
	for _, misaligned := range []string{":25           │", ":25            DELETE", "History ", "one "} {
		text := strings.Replace(wide, misaligned, strings.Replace(misaligned, " ", "", 1), 1)
		require.NotEqual(t, narrow, withNarrowTimes(text), misaligned)
	}
}
