package load

import (
	"bufio"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/revkv/kv"
)

// A table is one reading of a table.
type table struct {
	*File
	*layout
	protected bool   // a ' protects text that a spreadsheet would execute
	guessing  bool   // no option says where the table is
	below     []row  // rows that are notes if no data follow
	sum       int    // the line of the last row, if that looks like a sum
	sometimes []bool // which columns are empty in some row
	shortest  row    // the first row with the fewest cells
}

// table reads a table.
func (f *File) table(text *text) error {
	t := &table{File: f, layout: &f.layout, sometimes: slices.Clone(f.layout.unnamed), guessing: f.First+f.Last == 0}
	t.protected = nameIndex(t.names, "key") >= 0 && nameIndex(t.names, "value") >= 0
	in := rows{Dialect: t.Dialect, input: bufio.NewReaderSize(text, sampleSize)}
	for {
		r, err := in.read()
		text.next()
		switch {
		case err == io.EOF, t.Last > 0 && r.line > t.Last:
			return t.finish()
		case (err == errQuote || errors.Is(err, errTooLong)) && t.Quotes && t.plain():
			t.Quotes = false
			return errAgain
		case err == errQuote:
			return lineErrorf(r.line, "a quote (\") is not closed, or is part of a text: put that text in quotes, and write those in it twice (\"\")").or("--no-quotes")
		case errors.Is(err, errTooLong):
			return lineErrorf(r.line, "the row has more than %d MiB: is a quote not closed?", MaxValue>>20).or("--no-quotes")
		case err != nil:
			return err
		case r.line > t.header:
			if err := t.row(r); err != nil {
				return err
			}
		case r.line < t.header && t.guessing:
			t.notef("line %d is above the table and was left out: %s", r.line, quote(strings.Join(r.cells, string(in.Separator))))
		}
	}
}

// row reads a row that has text.
func (t *table) row(r row) error {
	if t.guessing && !t.NoHeader && slices.EqualFunc(r.cells, t.names, func(cell, name string) bool { return trimName(cell) == name }) {
		t.notef("line %d is the header again and was left out", r.line)
		return nil
	}
	for i, cell := range r.cells {
		if t.protected && strings.HasPrefix(cell, "'") && formula.MatchString(cell) {
			r.cells[i] = cell[1:]
		} else if text, ok := strings.CutPrefix(cell, `="`); ok && strings.HasSuffix(text, `"`) { // 007 for Excel: ="007"
			r.cells[i] = text[:len(text)-1]
		}
		switch isEmpty := strings.TrimSpace(cell) == ""; {
		case i >= len(t.names) && !isEmpty:
			return t.noName(r, i, t.header)
		case i < len(t.names) && isEmpty:
			t.sometimes[i] = true
		case i == 0 && t.counted && strings.Trim(cell, "0123456789") != "":
			t.counted = false
			return errAgain
		}
	}
	if isNote, err := t.isNote(r); isNote || err != nil {
		return err
	}
	if t.shortest.cells == nil || len(r.cells) < len(t.shortest.cells) {
		t.shortest = r
	}
	if t.sum = 0; t.guessing && t.value < 0 && totals[strings.ToLower(strings.TrimSuffix(r.cell(slices.Index(t.unnamed, false)), ":"))] {
		t.sum = r.line
	}
	fields := make(map[string]any, len(t.names))
	for i, name := range t.names {
		if (r.cell(i) != "" || !t.unnamed[i]) && !(i == 0 && t.counted) {
			fields[name] = r.cell(i)
		}
	}
	if t.NoHeader {
		return t.record(r.line, fields, r.cells)
	}
	return t.record(r.line, fields, fields)
}

// isNote reports whether a row is a note below the table: it has one text, which no separator follows, or a blank row comes
// before.
func (t *table) isNote(r row) (bool, error) {
	alone := len(t.names) > 1 && filled(r.cells) == 1 && (len(r.cells) == 1 || len(t.below) > 0 || r.blank && t.value < 0)
	if !t.guessing || !alone && len(t.below) == 0 {
		return false, nil
	}
	if alone {
		t.below = append(t.below, r)
	}
	if note := t.below[0]; !alone || kv.CheckKey(note.text()) == nil {
		return false, t.either(note.line, quote(note.text())+" is alone in its row: is it a note, or data?")
	}
	return true, nil
}

// either returns the error for a row that is data or comes behind them.
func (t *table) either(line int, reason string) error {
	whole := strconv.Itoa(max(t.header, 1)) + "-"
	return lineErrorf(line, "%s", reason).or("--lines", whole).or("--lines", whole+strconv.Itoa(line-1))
}

// totals are names of sums below a table.
var totals = map[string]bool{
	"total": true, "totals": true, "grand total": true, "grand totals": true, "subtotal": true, "subtotals": true, "sub-total": true,
	"sum": true, "balance": true, "summe": true, "gesamt": true, "gesamtsumme": true, "insgesamt": true, "saldo": true, "kontostand": true,
	"somme": true, "solde": true, "suma": true, "totale": true, "итого": true, "всего": true, "合計": true, "总计": true, "合计": true, "합계": true,
}

// finish checks what only the whole table tells. Spreadsheets leave out empty cells at the end of some rows, but
// if a column is never empty otherwise, the row is broken.
func (t *table) finish() error {
	if t.sum > 0 {
		return t.either(t.sum, "the row looks like a sum and not like data")
	}
	if n := len(t.shortest.cells); t.guessing && n > 0 && n < len(t.names) && slices.Contains(t.sometimes[n:], false) {
		return lineErrorf(t.shortest.line, "the row has %d cells and the header %d: is it broken by a line end without quotes?", n, len(t.names)).
			or("--lines", strconv.Itoa(max(t.header, 1))+"-")
	}
	if t.guessed != "" && !t.NoHeader {
		t.notef("line %d has the names of the columns, and the keys are those of %s; --key, --value and --no-header change that", t.header, t.guessed)
	}
	for _, note := range t.below {
		t.notef("line %d is below the table and was left out: %s", note.line, quote(note.text()))
	}
	return nil
}
