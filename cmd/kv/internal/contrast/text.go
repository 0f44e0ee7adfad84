package contrast

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// This file describes two values for the terminal. A width is a number of columns. Each function
// raises it to a minimum, so it may be negative if there is no terminal.

const (
	maxShown = 8 // differences of two values
	// maxParsed is the size up to which values are compared by fields or lines.
	maxParsed = 64 << 10

	arrow   = " → "
	andMore = "and more"
)

// IsEvident reports whether [Shorten] suffices to show how two values differ, if they do.
func IsEvident(a, b []byte, width int) bool {
	if Fits(a, width) && Fits(b, width) {
		return !LookAlike(a, b)
	}
	return len(a) == 0 || len(b) == 0 || bytes.Equal(a, b)
}

// Cells returns the texts of two values for adjacent columns: the values themselves if their
// difference is evident, or else a line for each difference.
func Cells(a, b []byte, width int) (left, right string) {
	if IsEvident(a, b, width) {
		return Shorten(a, width), Shorten(b, width)
	}
	list, more := summarize(a, b)
	var lefts, rights []string
	for _, d := range list {
		label := d.label()
		from, to := d.excerpts(width - len(label))
		lefts = append(lefts, label+from)
		rights = append(rights, label+to)
	}
	if more {
		lefts = append(lefts, andMore)
		rights = append(rights, andMore)
	}
	return strings.Join(lefts, "\n"), strings.Join(rights, "\n")
}

// Changes returns a line for each difference of two unequal values, such as "price: 3.50 → 0.00".
func Changes(before, after []byte, width int) (lines []string) {
	list, more := summarize(before, after)
	for _, d := range list {
		lines = append(lines, d.change(width))
	}
	if more {
		lines = append(lines, andMore)
	}
	return lines
}

// QuickChanges is Changes without parsing, if one excerpt of the text shows the whole difference.
func QuickChanges(before, after []byte, width int) []string {
	prefix, suffix := commonEnds(before, after)
	if max(len(before), len(after))-len(prefix)-len(suffix) > minExcerpt/2 {
		return Changes(before, after, width)
	}
	return []string{Difference{From: before, To: after}.change(width)}
}

func (d Difference) change(width int) string {
	label := d.label()
	from, to := d.excerpts((width - len(label) - len(arrow)) / 2)
	return label + from + arrow + to
}

// summarize returns the first differences of two values, and whether there are more.
func summarize(before, after []byte) (list []Difference, more bool) {
	if max(len(before), len(after)) > maxParsed {
		return []Difference{{From: before, To: after}}, false
	}
	for _, d := range Differences(before, after, maxShown) {
		list = append(list, d.byLine()...)
	}
	return list[:min(len(list), maxShown)], len(list) > maxShown
}

// byLine splits a run of replaced lines, so that an excerpt does not omit those in the middle.
func (d Difference) byLine() (list []Difference) {
	newline := []byte("\n")
	if d.line == 0 || d.From == nil || d.To == nil {
		return []Difference{d}
	}
	from, to := bytes.Split(d.From, newline), bytes.Split(d.To, newline)
	for i := range max(len(from), len(to)) {
		switch line := d.line + i; {
		case i >= len(from):
			list = append(list, Difference{line: line, To: to[i]})
		case i >= len(to):
			list = append(list, Difference{line: line, From: from[i]})
		case !bytes.Equal(from[i], to[i]):
			list = append(list, Difference{line: line, From: from[i], To: to[i]})
		}
	}
	return list
}

func (d Difference) label() string {
	const maxWidth = 80
	if d.Place() == "" {
		return ""
	}
	return OneLine(elide(d.Place(), maxWidth)) + ": "
}

// excerpts returns both sides of a difference, each on one line.
func (d Difference) excerpts(width int) (from, to string) {
	switch {
	case d.From == nil && d.Place() != "":
		return "(none)", alone(d.To, width)
	case d.To == nil && d.Place() != "":
		return alone(d.From, width), "(none)"
	case ui.IsText(d.From) && ui.IsText(d.To):
		return textExcerpts(d.From, d.To, width)
	}
	offset := CommonPrefix(d.From, d.To)
	return binaryExcerpt(d.From, offset), binaryExcerpt(d.To, offset)
}

func alone(value []byte, width int) string { return orEmpty(OneLine(Shorten(value, width))) }

func binaryExcerpt(value []byte, offset int) string {
	const maxBytes = 8
	rest := value[offset:]
	switch {
	case len(rest) == 0:
		return fmt.Sprintf("byte %d: (end)", offset)
	case len(rest) > maxBytes:
		return fmt.Sprintf("byte %d: %x%s", offset, rest[:maxBytes], ellipsis)
	}
	return fmt.Sprintf("byte %d: %x", offset, rest)
}
