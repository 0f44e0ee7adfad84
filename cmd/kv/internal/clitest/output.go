package clitest

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Words splits a command line at spaces outside of quotes.
func Words(line string) (list []string) {
	for _, word := range regexp.MustCompile(`"[^"]*"|'[^']*'|\S+`).FindAllString(line, -1) {
		list = append(list, strings.Trim(word, `"'`))
	}
	return list
}

var recommendation = regexp.MustCompile(`(?m)(?:^  |: )kv (.*)$`)

// Recommended returns the arguments of the commands that a message recommends.
func Recommended(message string) (commands [][]string) {
	for _, match := range recommendation.FindAllStringSubmatch(message, -1) {
		commands = append(commands, Words(match[1]))
	}
	return commands
}

// DecodeObject parses a JSON object.
func DecodeObject(t *testing.T, text string) (object map[string]any) {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	require.NoError(t, d.Decode(&object), text)
	return object
}

// AsObject returns the JSON form of a value.
func AsObject(t *testing.T, value any) map[string]any {
	encoded, err := json.Marshal(value)
	require.NoError(t, err)
	return DecodeObject(t, string(encoded))
}

// Times matches the times in the output.
var Times = regexp.MustCompile(strings.Join([]string{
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

// WithNarrowTimes returns a text as it would be if all its columns of times had whole seconds.
func WithNarrowTimes(text string) string {
	return box.ReplaceAllStringFunc(listedTime.ReplaceAllString(text, "$1$2"), narrowTable)
}

// narrowTable is WithNarrowTimes for a table with a title. It removes the same width from each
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
