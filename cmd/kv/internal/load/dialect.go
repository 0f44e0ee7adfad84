package load

import (
	"bufio"
	"errors"
	"io"
	"slices"
	"strings"
)

// A Dialect says how the lines of a table become cells.
type Dialect struct {
	Separator rune // between cells
	Quotes    bool // a cell can be in quotes: then it has separators, line ends, and two quotes for one
	Padded    bool // spaces around a cell do not belong to it
}

// A row is a row of a table.
type row struct {
	line  int // the first one
	cells []string
	blank bool // a blank row or a drawn line comes before
}

// cell returns a cell. A row can be shorter than the header.
func (r row) cell(i int) string {
	if i < 0 || i >= len(r.cells) {
		return ""
	}
	return r.cells[i]
}

// text returns the text of a row with one.
func (r row) text() string { return strings.TrimSpace(strings.Join(r.cells, "")) }

// rows reads the rows of a table in a dialect.
type rows struct {
	Dialect
	input *bufio.Reader
	line  int  // the last line read
	drawn bool // there was a drawn line
}

// errQuote means that a quote begins a cell and does not end it.
var errQuote = errors.New("open quote")

// readLine returns the next line without its end.
func (r *rows) readLine() (string, error) {
	text, err := r.input.ReadString('\n')
	if err != nil && (err != io.EOF || text == "") {
		return "", err
	}
	r.line++
	return strings.TrimSuffix(text, "\n"), nil
}

// read returns the next row with text, or io.EOF. With errQuote, it has only its line.
func (r *rows) read() (row, error) {
	for blank := false; ; blank = true {
		found, err := r.readAny()
		isRule := (r.Separator == '|' || r.Separator == '│') && each(found.cells, rule.MatchString)
		if r.drawn = r.drawn || isRule; err != nil || filled(found.cells) > 0 && !isRule && !(found.line == 1 && sepLine.MatchString(found.cells[0]+"\n")) {
			found.blank = blank
			return found, err
		}
	}
}

func (r *rows) readAny() (row, error) {
	text, err := r.readLine()
	found, separator := row{line: r.line}, string(r.Separator)
	if err != nil {
		return found, err
	}
	found.cells = make([]string, 0, 1+strings.Count(text, separator))
	for more := true; more; {
		var cell string
		begin := text
		if r.Padded {
			begin = strings.TrimLeft(text, " ")
		}
		if r.Quotes && strings.HasPrefix(begin, `"`) {
			cell, text, more, err = r.quoted(begin[1:], separator)
		} else if cell, text, more = strings.Cut(text, separator); r.Padded {
			cell = strings.Trim(cell, " ")
		}
		if err != nil {
			return found, err
		}
		found.cells = append(found.cells, cell)
	}
	return found, nil
}

// quoted returns the cell behind an opening quote, and the rest of its last line.
func (r *rows) quoted(text, separator string) (_, rest string, more bool, err error) {
	var cell strings.Builder
	for start := r.line; err == nil; {
		part, after, hasQuote := strings.Cut(text, `"`)
		cell.WriteString(part)
		switch {
		case !hasQuote:
			cell.WriteByte('\n')
			if text, err = r.readLine(); err == io.EOF {
				err = errQuote
			}
		case strings.HasPrefix(after, `"`):
			cell.WriteByte('"')
			text = after[1:]
		default:
			rest, more = strings.CutPrefix(strings.TrimLeft(after, " "), separator)
			if !more && rest != "" || r.line > start && r.mergesRows(cell.String(), separator) {
				err = errQuote
			}
			return cell.String(), rest, more, err
		}
	}
	return "", "", false, err
}

// mergesRows reports whether a cell of several lines rather is the end of a row and the beginning of another, which have
// a single quote as a cell. Programs that write tabs or | between cells seldom use quotes.
func (r *rows) mergesRows(cell, separator string) bool {
	if r.plain() {
		return strings.Contains(cell, separator)
	}
	return cell[0] == '\n' && strings.HasSuffix(cell, separator)
}

// plain reports whether quotes are text in most tables with this separator.
func (d Dialect) plain() bool { return strings.ContainsRune("\t|│", d.Separator) }

// filled returns how many cells have text.
func filled(cells []string) (n int) {
	for _, cell := range cells {
		if strings.TrimSpace(cell) != "" {
			n++
		}
	}
	return n
}

// each reports whether f is true for each cell that is not empty, and for one at least.
func each(cells []string, f func(cell string) bool) bool {
	return strings.Join(cells, "") != "" && !slices.ContainsFunc(cells, func(cell string) bool { return cell != "" && !f(cell) })
}
