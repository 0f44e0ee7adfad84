package ui

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/mattn/go-runewidth"
)

// A Table wraps long cells to fit the terminal. If that would break short words, it prints one
// line for each cell instead.
type Table struct {
	screen *Screen
	title  string
	rows   []table.Row // the header first; strings are already escaped

	widths, minimums []int // of all rows that measure has seen
}

// NewTable returns an empty table.
func (s *Screen) NewTable(title string, header ...any) *Table {
	t := &Table{screen: s, title: Printable(title)}
	t.Add(header...)
	return t
}

// Add adds a row. Numbers are aligned to the right.
func (t *Table) Add(cells ...any) {
	for i, cell := range cells {
		switch cell.(type) {
		case int, int64, uint64:
		default:
			cells[i] = Printable(fmt.Sprint(cell))
		}
	}
	t.rows = append(t.rows, cells)
}

// OmitEmpty removes a column if no row has text in it.
func (t *Table) OmitEmpty(name string) {
	at := slices.Index(t.rows[0], any(name))
	if !slices.ContainsFunc(t.rows[1:], func(row table.Row) bool { return row[at] != "" }) {
		for i, row := range t.rows {
			t.rows[i] = slices.Delete(row, at, at+1)
		}
	}
}

// Show writes the table.
func (t *Table) Show() { t.screen.Printf("%s\n", t.Render()) }

// ShowOf writes a table with rows for the first of a number of keys, and says how many are
// omitted. It writes nothing for zero keys.
func (t *Table) ShowOf(keys int) {
	if keys > 0 {
		t.Show()
	}
	if more := keys - len(t.rows[1:]); more > 0 {
		t.screen.Printf("and %s more\n", english.Plural(more, "key", "keys"))
	}
}

// Render returns the text of the table.
func (t *Table) Render() string {
	columns, fits := t.columns()
	if !fits {
		return t.screen.Wrap(t.title, 0) + t.lines()
	}
	return t.box(columns)
}

// box returns the text of a table with borders.
func (t *Table) box(columns []table.ColumnConfig) string {
	w := table.NewWriter()
	w.SetStyle(table.StyleRounded)
	w.Style().Title.Align = text.AlignCenter
	w.Style().Format.Header = text.FormatDefault
	w.SetTitle("%s", t.title)
	w.AppendHeader(t.rows[0])
	w.AppendRows(t.rows[1:])
	w.SetColumnConfigs(columns)
	return w.Render()
}

// lines returns the text of the rows, with a line for each cell.
func (t *Table) lines() string {
	header := t.rows[0]
	names := 0 // the width of the longest column name
	for _, name := range header {
		names = max(names, len(fmt.Sprint(name)))
	}
	var b strings.Builder
	for _, row := range t.rows[1:] {
		b.WriteString("\n")
		for i, cell := range row {
			fmt.Fprintf(&b, "\n%*v: %s", names, header[i], t.screen.Wrap(fmt.Sprint(cell), names+len(": ")))
		}
	}
	return b.String()
}

// wrap breaks lines at spaces if it can. WrapSoft alone joins lines, collapses runs of spaces, and
// lets wide characters overflow.
func wrap(cell string, width int) string {
	lines := strings.Split(cell, "\n")
	for i, line := range lines {
		if !strings.Contains(line, "  ") {
			line = text.WrapSoft(line, width)
		}
		lines[i] = runewidth.Wrap(line, width)
	}
	return strings.Join(lines, "\n")
}

// Wrap wraps text that starts at column indent of the terminal, and indents the following lines.
func (s *Screen) Wrap(text string, indent int) string {
	if s.Width == 0 {
		return text
	}
	const minWidth = 20
	lines := strings.Split(wrap(text, max(minWidth, s.Width-indent)), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimRight(line, " ")
	}
	return strings.Join(lines, "\n"+strings.Repeat(" ", indent))
}

// columnBorder is the width that each column needs besides its content.
const columnBorder = 3

// ShareWidth returns the width of each of n columns that fill the terminal beside columns of other
// widths. The result is not positive if there is no terminal.
func (s *Screen) ShareWidth(n int, others ...int) int {
	spare := s.Width - 1
	for _, width := range others {
		spare -= width + columnBorder
	}
	return spare/n - columnBorder
}

// columns lays out the columns. It widens the last one for a short title, and narrows the widest
// ones until the table fits the terminal. It reports false if the table cannot fit.
func (t *Table) columns() (configs []table.ColumnConfig, fits bool) {
	const maxTitleExcess = 40 // enough for a title with an exact time
	t.measure()
	widths, minimums := slices.Clone(t.widths), t.minimums
	total := 0
	for _, w := range widths {
		total += w + columnBorder
	}
	unlimited := t.screen.Width == 0
	spare := t.screen.Width - 1 - total
	last := len(widths) - 1

	titleExcess := text.LongestLineLen(t.title) + columnBorder - total
	if titleExcess > 0 && titleExcess <= maxTitleExcess && (unlimited || titleExcess <= spare) {
		widths[last] += titleExcess
		spare -= titleExcess
	}
	for ; !unlimited && spare < 0; spare++ {
		widest := -1
		for i, w := range widths {
			if w > minimums[i] && (widest < 0 || w >= widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return nil, false
		}
		widths[widest]--
	}

	configs = make([]table.ColumnConfig, len(widths))
	for i, w := range widths {
		configs[i].Number = i + 1
		if !unlimited {
			configs[i].WidthMax = w
			configs[i].WidthMaxEnforcer = wrap
		}
	}
	configs[last].WidthMin = widths[last]
	return configs, true
}

// measure updates the natural width of each column, and the minimum that breaks no word of a short
// cell or of a time.
func (t *Table) measure() {
	const shortCell = 20
	if t.widths == nil {
		t.widths = make([]int, len(t.rows[0]))
		t.minimums = make([]int, len(t.rows[0]))
	}
	widths, minimums := t.widths, t.minimums
	for _, row := range t.rows {
		for i, cell := range row {
			shown := strings.ReplaceAll(fmt.Sprint(cell), "\t", "    ")
			width := text.LongestLineLen(shown)
			widths[i] = max(widths[i], width)
			if width <= shortCell || formattedTime.MatchString(shown) {
				longestWord := text.LongestLineLen(strings.ReplaceAll(shown, " ", "\n"))
				minimums[i] = max(minimums[i], longestWord)
			}
		}
	}
}
