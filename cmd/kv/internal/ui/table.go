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

// A Table is as wide as its cells need, but not wider than the terminal: long cells are wrapped. If that would break
// short words, each cell has a line of its own.
type Table struct {
	screen *Screen
	title  string
	rows   []table.Row // the first one is the header; text is escaped, so that it can be measured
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

// ShowOf writes a table that has rows for the first of some keys, and says how many more there are. It writes no empty table.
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
		return t.lines()
	}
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

// lines returns the text of a table with a line for each cell.
func (t *Table) lines() string {
	header, names := t.rows[0], 0
	for _, name := range header {
		names = max(names, len(fmt.Sprint(name)))
	}
	var b strings.Builder
	b.WriteString(t.screen.Wrap(t.title, 0))
	for _, row := range t.rows[1:] {
		b.WriteString("\n")
		for i, cell := range row {
			fmt.Fprintf(&b, "\n%*v: %s", names, header[i], t.screen.Wrap(fmt.Sprint(cell), names+len(": ")))
		}
	}
	return b.String()
}

// wrap breaks lines at spaces if it can. WrapSoft alone lets wide characters stick out of a column.
func wrap(cell string, width int) string { return runewidth.Wrap(text.WrapSoft(cell, width), width) }

// Wrap breaks the lines of a text for the terminal, less the width of what stands beside it. Further lines are
// indented by that.
func (s *Screen) Wrap(text string, beside int) string {
	if s.Width == 0 {
		return text
	}
	const least = 20
	lines := strings.Split(wrap(text, max(least, s.Width-beside)), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimRight(line, " ")
	}
	return strings.Join(lines, "\n"+strings.Repeat(" ", beside))
}

// columns returns the widths of the columns. The widest ones are made narrower until the table fits, if it can. The
// last one is made wider for a short title.
func (t *Table) columns() (configs []table.ColumnConfig, fits bool) {
	const border, short, shortTitle = 3, 20, 30
	widths, least := make([]int, len(t.rows[0])), make([]int, len(t.rows[0])) // least is for the words of short cells
	left := t.screen.Width - 1
	for _, row := range t.rows {
		for i, cell := range row {
			shown := strings.ReplaceAll(fmt.Sprint(cell), "\t", "    ")
			width := text.LongestLineLen(shown)
			widths[i] = max(widths[i], width)
			if width <= short {
				least[i] = max(least[i], text.LongestLineLen(strings.ReplaceAll(shown, " ", "\n")))
			}
		}
	}
	title := text.LongestLineLen(t.title) + border
	for _, w := range widths {
		left -= w + border
		title -= w + border
	}
	last := len(widths) - 1
	if title > 0 && title <= shortTitle && (t.screen.Width == 0 || title <= left) {
		widths[last] += title
		left -= title
	}
	for ; t.screen.Width > 0 && left < 0; left++ {
		widest := -1
		for i, w := range widths {
			if w > least[i] && (widest < 0 || w >= widths[widest]) {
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
		if configs[i].Number = i + 1; t.screen.Width > 0 {
			configs[i].WidthMax, configs[i].WidthMaxEnforcer = w, wrap
		}
	}
	configs[last].WidthMin = widths[last]
	return configs, true
}
