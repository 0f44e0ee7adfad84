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
	maxShown  = 8 // differences of two values
	maxBinary = 8 // bytes of a binary value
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
	list, more := excerpts(summarize(a, b), func(label string) int { return width - len(label) })
	var lefts, rights []string
	for _, e := range list {
		lefts = append(lefts, e.label+e.from)
		rights = append(rights, e.label+e.to)
	}
	if more {
		lefts = append(lefts, andMore)
		rights = append(rights, andMore)
	}
	return strings.Join(lefts, "\n"), strings.Join(rights, "\n")
}

// Changes returns a line for each difference of two unequal values, such as "price: 3.50 → 0.00".
// The last line is "and more" if the others omit a difference, or a part of one.
func Changes(before, after []byte, width int) []string {
	return changeLines(summarize(before, after), width)
}

// QuickChanges is Changes without parsing: it shows excerpts of the text, and names no fields.
func QuickChanges(before, after []byte, width int) []string {
	return changeLines(Difference{From: before, To: after}.textRuns(), width)
}

func changeLines(differences []Difference, width int) (lines []string) {
	list, more := excerpts(differences, func(label string) int { return (width - len(label) - len(arrow)) / 2 })
	lines = ui.Converted(list, func(e excerpt) string { return e.label + e.from + arrow + e.to })
	if more {
		lines = append(lines, andMore)
	}
	return lines
}

// summarize returns the first differences of two values.
func summarize(before, after []byte) (list []Difference) {
	if max(len(before), len(after)) > maxParsed {
		return []Difference{{From: before, To: after}}
	}
	for _, d := range Differences(before, after, maxShown) {
		list = append(list, d.byLine()...)
	}
	return list
}

// textRuns is Runs, but leaves a difference whole that a terminal shows as binary.
func (d Difference) textRuns() []Difference {
	if !ui.IsText(d.From) || !ui.IsText(d.To) {
		return []Difference{d}
	}
	return d.Runs(maxShown)
}

// An excerpt is a difference as it is shown, with each side on one line.
type excerpt struct {
	label, from, to string

	isWide bool // the change exceeds the width
	isCut  bool // a part of the change is omitted
}

// excerpts returns the excerpts of the first differences, and whether they omit anything. It splits
// a wide difference into its runs.
func excerpts(differences []Difference, widthAfter func(label string) int) (list []excerpt, more bool) {
	shown := differences[:min(len(differences), maxShown)]
	list = make([]excerpt, 0, len(shown))
	for _, d := range shown {
		label := d.label()
		width := widthAfter(label)
		parts := []excerpt{d.excerpt(width)}
		if parts[0].isWide && !d.isRun {
			parts = ui.Converted(d.textRuns(), func(run Difference) excerpt { return run.excerpt(width) })
		}
		for _, e := range parts {
			e.label = label
			list = append(list, e)
			more = more || e.isCut
		}
	}
	return list[:min(len(list), maxShown)], more || max(len(list), len(differences)) > maxShown
}

// byLine splits a run of lines, so that an excerpt does not omit those in the middle.
func (d Difference) byLine() (list []Difference) {
	if d.line == 0 {
		return []Difference{d}
	}
	from, to := splitLines(d.From), splitLines(d.To)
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

func splitLines(run []byte) [][]byte {
	if run == nil {
		return nil
	}
	return bytes.Split(run, []byte("\n"))
}

func (d Difference) label() string {
	const maxWidth = 80
	if d.Place() == "" {
		return ""
	}
	return OneLine(elide(d.Place(), maxWidth)) + ": "
}

func (d Difference) excerpt(width int) excerpt {
	switch {
	case d.From == nil && d.Place() != "":
		text, isCut := alone(d.To, width)
		return excerpt{from: "(none)", to: text, isCut: isCut}
	case d.To == nil && d.Place() != "":
		text, isCut := alone(d.From, width)
		return excerpt{from: text, to: "(none)", isCut: isCut}
	case d.isRun, ui.IsText(d.From) && ui.IsText(d.To):
		return textExcerpts(d.From, d.To, width)
	}
	offset := CommonPrefix(d.From, d.To)
	omitted := func(value []byte) []byte { return value[min(len(value), offset+maxBinary):] }
	return excerpt{
		from: binaryExcerpt(d.From, offset), to: binaryExcerpt(d.To, offset),
		isCut: !bytes.Equal(omitted(d.From), omitted(d.To)),
	}
}

// alone returns a field or a line that only one of the values has.
func alone(value []byte, width int) (text string, isCut bool) {
	if Fits(value, maxChange) {
		width = maxChange
	}
	return orEmpty(OneLine(Shorten(value, width))), !Fits(value, width)
}

func binaryExcerpt(value []byte, offset int) string {
	rest := value[offset:]
	switch {
	case len(rest) == 0:
		return fmt.Sprintf("byte %d: (end)", offset)
	case len(rest) > maxBinary:
		return fmt.Sprintf("byte %d: %x%s", offset, rest[:maxBinary], ellipsis)
	}
	return fmt.Sprintf("byte %d: %x", offset, rest)
}
