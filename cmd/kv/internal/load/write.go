package load

import (
	"encoding/base64"
	"encoding/csv"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// binary begins the base64 of a value that a file cannot have as text.
const binary = "data:application/vnd.revkv;base64,"

var (
	// formula matches a cell that a spreadsheet executes, and one that a ' protects from that.
	formula = regexp.MustCompile(`^'*[=+\-@\t]`)
	// negative matches a number, which is no formula.
	negative = regexp.MustCompile(`^-[0-9]+([.,][0-9]+)?$`)
	// variable matches the names by which a .env file is recognised.
	variable = regexp.MustCompile(`^[\w.-]+$`)
	// inEnv matches a value that needs no quotes.
	inEnv = regexp.MustCompile(`^[\w./:@%+,-]*$`)
)

// Write writes entries to a file from which [File.Each] reads the same keys and values. The format is CSV, JSON, JSONL or Env.
// It returns how many entries have headers or a deadline, which are left out.
func Write(w io.Writer, format Format, entries iter.Seq2[kv.Entry, error]) (leftOut int, err error) {
	table := csv.NewWriter(w)
	if format == CSV {
		_ = table.Write([]string{"key", "value"}) // Flush returns the error
	}
	before := "{\n  "
	for e, err := range entries {
		if err != nil {
			return 0, err
		}
		if e.Headers != nil || !e.Expires.IsZero() {
			leftOut++
		}
		value := textIn(format, e)
		switch {
		case format == CSV:
			_ = table.Write([]string{protect(e.Key), protect(value)})
		case format == JSONL:
			_, err = fmt.Fprintf(w, "{\"key\":%s,\"value\":%s}\n", ui.Compact(e.Key), valueJSON(value))
		case format == JSON && strings.EqualFold(e.Key, "key"):
			err = fmt.Errorf("an object with the field \"key\" has another meaning: use --format jsonl")
		case format == JSON:
			_, err = fmt.Fprintf(w, "%s%s: %s", before, ui.Compact(e.Key), valueJSON(value))
			before = ",\n  "
		case !variable.MatchString(e.Key):
			err = fmt.Errorf("%s cannot be the name of a variable: use --format csv or json", quote(e.Key))
		case inEnv.MatchString(value):
			_, err = fmt.Fprintf(w, "%s=%s\n", e.Key, value)
		default:
			_, err = fmt.Fprintf(w, "%s=\"%s\"\n", e.Key, unescapes.Replace(value))
		}
		if err != nil {
			return 0, err
		}
	}
	if format == JSON {
		_, err := io.WriteString(w, strings.TrimSuffix(before, ",\n  ")+"\n}\n")
		return leftOut, err
	}
	table.Flush()
	return leftOut, table.Error()
}

// unescapes has the escapes in double quotes.
var unescapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "\n", `\n`, "\r", `\r`)

// textIn returns a value as text. If reading would change it, that is its base64.
func textIn(format Format, e kv.Entry) string {
	text := string(e.Value)
	controls := func(r rune) bool {
		return r == '\ufeff' || unicode.IsControl(r) && r != '\n' && r != '\t' && (r != '\r' || format != Env)
	}
	switch {
	case !utf8.ValidString(text), strings.HasPrefix(text, binary),
		(format == CSV || format == Env) && strings.ContainsFunc(text, controls),
		format == CSV && (e.Key == "key" && text == "value" || strings.HasPrefix(text, "\n") && strings.HasSuffix(text, ",")):
		return binary + base64.StdEncoding.EncodeToString(e.Value)
	}
	return text
}

// protect puts a ' in front of a cell that a spreadsheet would execute.
func protect(cell string) string {
	if formula.MatchString(cell) && !negative.MatchString(cell) {
		return "'" + cell
	}
	return cell
}

// valueJSON returns the JSON of which [textOf] returns the text: that itself, if it is JSON, or a string.
func valueJSON(text string) []byte {
	if string(textOf(ui.Parse([]byte(text)))) == text {
		return []byte(text)
	}
	return ui.Compact(text)
}
