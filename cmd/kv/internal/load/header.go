package load

import (
	"bufio"
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A layout says where a table is in its file. Its columns without a name of their own have their numbers as names.
type layout struct {
	Dialect
	header  int    // its line; the data follow
	unnamed []bool // columns that are left out where they are empty
	counted bool   // the first column has no name, and only numbers the rows
}

var (
	// sepLine matches the first line by which Excel knows the separator.
	sepLine = regexp.MustCompile(`(?i)^"?sep=(.)"?\n`)
	// rule matches a cell of the lines that Markdown and programs draw in tables with | or │.
	rule   = regexp.MustCompile(`^\s*(?:[-+:=]*--[-+:=]*|[─━═┌┬┐├┼┤└┴┘╭╮╰╯╞╪╡]+)\s*$`)
	digits = regexp.MustCompile(`[0-9]+`)
)

// findLayout finds the table in the first part of a file.
func (f *File) findLayout(sample []byte) error {
	if len(sample) > sampleSize/2 && !bytes.Contains(sample, []byte("\n")) && !f.NoHeader {
		return lineErrorf(1, "the line has more than %d KiB, and cannot be the header of a table", len(sample)>>10)
	}
	sample = wholeLines(sample)
	l, err := &f.layout, error(nil)
	if l.Dialect, err = f.findDialect(sample); err != nil {
		return err
	}
	rows, _, _ := sampleRows(sample, l.Dialect)
	if len(rows) == 0 {
		return lineErrorf(1, "there is no complete row")
	}
	at := slices.IndexFunc(rows, isWide)
	if at < 0 && !f.Number {
		return lineErrorf(1, "there is only one column, and no value for the keys: --separator names another character than comma, semicolon, tab and |, and --format another format").
			or("--number-rows")
	}
	var names []string
	if f.NoHeader {
		l.header = max(f.First, 1) - 1
		for _, row := range rows {
			for len(names) < len(row.cells) {
				names = append(names, strconv.Itoa(len(names)+1))
			}
		}
		l.unnamed = make([]bool, len(names))
		if err = f.choose(1, names, 0); len(names) == 2 && len(f.key) == 1 && f.value < 0 {
			f.value = 1 - f.key[0]
		}
		return err
	}
	if at, err = f.findHeader(rows, max(at, 0)); err != nil {
		return err
	}
	l.header = rows[at].line
	for i, cell := range rows[at].cells {
		name := trimName(cell)
		if l.unnamed = append(l.unnamed, name == ""); name == "" || slices.Contains(names, name) {
			name = strconv.Itoa(i + 1)
		}
		names = append(names, name)
	}
	first := max(slices.Index(l.unnamed, false), 0)
	if rows = rows[at+1:]; len(rows) > 0 && l.unnamed[0] && strings.TrimSpace(rows[0].cells[0]) != "" {
		if l.counted = isCounted(rows); !l.counted {
			first = 0
		}
	}
	return f.choose(l.header, names, first)
}

// findDialect returns the dialect that gives the most rows the same number of cells.
func (f *File) findDialect(sample []byte) (best Dialect, err error) {
	separators := ",;\t|│"
	if line := sepLine.FindSubmatch(sample); line != nil {
		separators = string(line[1])
	}
	if f.Separator != 0 {
		separators = string(f.Separator)
	}
	most, ambiguous := -1.0, (*LineError)(nil)
	for _, separator := range separators {
		d := Dialect{Separator: separator, Quotes: !f.NoQuotes}
		rows, drawn, err := sampleRows(sample, d)
		if drawn || err == errQuote && d.plain() {
			d.Quotes, d.Padded = false, drawn
			rows, _, _ = sampleRows(sample, d)
		}
		if wide := slices.IndexFunc(rows, isWide); wide >= 0 && !d.Padded {
			cells := rows[wide].cells
			d.Padded = each(cells[1:], func(cell string) bool { return strings.HasPrefix(cell, " ") }) ||
				each(cells[:len(cells)-1], func(cell string) bool { return strings.HasSuffix(cell, " ") })
		}
		widths, score := map[int]int{}, 0.0
		for _, row := range rows {
			if widths[len(row.cells)]++; len(row.cells) > 1 {
				score = max(score, float64(widths[len(row.cells)])/float64(len(rows)))
			}
		}
		name := strings.ReplaceAll(string(separator), "\t", "tab")
		switch {
		case f.Format == TSV && separator == '\t' && score > 0:
			return d, nil
		case score > most:
			best, most = d, score
			ambiguous = lineErrorf(1, "several characters could separate the columns").or("--separator", name)
		case score == most && score > 0:
			ambiguous.or("--separator", name)
		}
	}
	if len(ambiguous.Try) > 1 {
		return best, ambiguous
	}
	return best, nil
}

// isWide reports whether a row has several cells with text. A header can lack the name of the first of two columns.
func isWide(r row) bool {
	return filled(r.cells) > 1 || len(r.cells) == 2 && filled(r.cells[1:]) == 1
}

// sampleRows returns the rows of a sample, whether there are drawn lines, and the error that ended it.
func sampleRows(sample []byte, d Dialect) (list []row, drawn bool, err error) {
	in := rows{Dialect: d, input: bufio.NewReader(bytes.NewReader(sample))}
	for {
		r, err := in.read()
		if err != nil {
			return list, in.drawn, err
		}
		list = append(list, r)
	}
}

// findHeader returns the index of the header. It is the first row with several cells, unless that has data or gaps, and another
// one has the names that are looked for. Below rows of data, that one can be data too.
func (f *File) findHeader(rows []row, at int) (int, error) {
	if f.First > 0 {
		if at = slices.IndexFunc(rows, func(r row) bool { return r.line >= f.First }); at < 0 {
			return 0, lineErrorf(f.First, "it is not in the first part of the file, where the header has to be")
		}
		return at, nil
	}
	const most = 20 // lines above a header
	wrong := f.checkHeader(rows[at], rows[at+1:])
	key, value := "key", "value"
	if f.Key != "" {
		key, value = strings.Split(f.Key, ",")[0], f.Value
	}
	later := slices.IndexFunc(rows[:min(len(rows), most)], func(r row) bool {
		return nameIndex(r.cells, key) >= 0 && (value == "" || nameIndex(r.cells, value) >= 0)
	})
	isNamed := strings.Trim(f.Key, "0123456789") != "" // a number can be a column without a name
	switch {
	case later >= 0 && (isNamed || later <= at):
		return later, nil
	case wrong == nil:
		return at, nil
	case later < 0:
		return 0, wrong
	case rows[later].blank, later == at+1 && !isData(rows[at].cells[0], ""): // below details, or a title
		return later, nil
	}
	return 0, wrong.or("--lines", strconv.Itoa(rows[later].line)+"-")
}

// checkHeader returns an error if a row cannot be the header of the rows below.
func (f *File) checkHeader(header row, rows []row) *LineError {
	here := strconv.Itoa(header.line) + "-"
	for i, cell := range header.cells {
		if len(rows) > 0 && i < len(rows[0].cells) && isData(cell, rows[0].cells[i]) || isData(cell, "") {
			return lineErrorf(header.line, "%s looks like data and not like the name of a column", quote(cell)).or("--no-header").or("--lines", here)
		}
	}
	for _, row := range rows {
		for i, cell := range row.cells {
			if i > 0 && strings.TrimSpace(cell) != "" && (i >= len(header.cells) || strings.TrimSpace(header.cells[i]) == "") && filled(row.cells) > filled(header.cells) {
				return f.noName(row, i, header.line).or("--lines", strconv.Itoa(row.line)+"-").or("--lines", here)
			}
		}
	}
	return nil
}

// noName returns the error for text in a column that the header does not have.
func (f *File) noName(r row, i, header int) *LineError {
	return lineErrorf(r.line, "%s is in column %d, which has no name in line %d: a text with %s in it needs quotes",
		quote(r.cells[i]), i+1, header, quote(string(f.layout.Separator)))
}

// isData reports whether a cell of the first row is no name of a column, by its text and the one below. A year can be the
// name of a column with other numbers.
func isData(cell, below string) bool {
	isYear := func(text string) bool {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		return err == nil && n >= 1000 && n < 3000
	}
	if _, err := strconv.ParseFloat(strings.ReplaceAll(strings.TrimSpace(cell), ",", "."), 64); err == nil {
		return !isYear(cell) || below != "" && (!digits.MatchString(below) || isYear(below))
	}
	name := digits.ReplaceAllString(cell, "")
	return strings.Contains(cell, "@") || cell != "" && cell == below ||
		name != cell && cell != below && name == digits.ReplaceAllString(below, "") // art-1, art-2
}

// isCounted reports whether the first cells are 0, 1, 2 or 1, 2, 3, as programs for statistics write them.
func isCounted(rows []row) bool {
	first, err := strconv.Atoi(rows[0].cells[0])
	return err == nil && first <= 1 && !slices.ContainsFunc(rows[:min(len(rows), 3)], func(r row) bool {
		first++
		return r.cells[0] != strconv.Itoa(first-1)
	})
}
