package load

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// secret has only characters that no message has.
const secret = "ZQZX"

func TestMessagesQuoteNoValues(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"a.env", "A=1\nPW: %s\n", `line 2: the line is not NAME=value, and a value of several lines needs quotes (key "PW")`},
		{"a.env", "PW=\"a\"%s\" x\n", "line 1: text follows the quoted value of PW"},
		{"a.env", "PW=-----BEGIN\n%s+a/b\n", "line 2: the line is not NAME=value"},
		{"a.env", "PW=a${%s}\n", "line 1: ${...} stays"},
		{"a.ini", "[s]\npw = a\n%s+a/b\n", "line 3: invalid INI"},
		{"a.ini", "[s]\npw = a\n%s\n", "line 3: the name has no value"},
		{"a.ini", "[s]\npw = a ;%s\n", "line 2: the text from the ; on was left out"},
		{"a.ini", "[s]\npw = a;%s\n", "line 2: the text after a ; or # stays"},
		{"a.properties", "=%s\n", "line 1: the key is missing"},
		{"a.properties", `pw=\u%s`, `(key "pw")`},
		{"a.yaml", "a: 1\npw: *%s\n", `line 2: invalid YAML: unknown anchor referenced; a string that begins with * needs quotes (column 5, key "pw")`},
		{"a.yaml", "a: 1\npw: !%s\n", `(column 5, key "pw")`},
		{"a.yaml", "pw: !a%s{ b\n", `key "pw")`},
		{"a.yaml", "pw: &%s [*%[1]s]\n", "line 1: the alias refers"},
		{"a.yaml", "pw: \"\\%s\"\n", `key "pw")`},
		{"a.yaml", "%s\n", "line 1: this is a single value"},
		{"a.toml", "a = 1\npw = %s\n", `line 2: invalid TOML: unexpected character at start of value (column 6, key "pw")`},
		{"a.toml", "pw = \"a\"%s\"\n", `(column 9, key "pw")`},
		{"a.toml", "pw = \"\\%s\"\n", `key "pw")`},
		{"a.toml", "pw = 99999999999999999999e9999\nb = 2026-99-01\n", `key "b")`},
		{"a.json", "{\"db\": {\n  \"pw\": %s}}", `(column 9, key "db.pw")`},
		{"a.json", `{/* ü */ "pw": "\u%s"}`, `invalid escape sequence in string (column 18, key "pw")`},
		{"a.json", `{"pw": "a"%s"}`, "invalid character after object value"},
		{"a.json", `{"pw": "a","%s"}`, "invalid character after object name"},
		{"a.json", `{"pw": t%s}`, `key "pw")`},
		{"a.json", `["%s"]`, "line 1: the item is not an object"},
		{"a.json", `[{"key":"pw","LockIndex":0,"value":"%s!"}]`, `is not base64, as it is in an export of consul (key "pw")`},
		{"a.csv", "key,value\npw,a,%s\n", `line 2: a cell is in column 3, which has no name in line 1: a value that contains "," needs quotes (key "pw")`},
		{"a.csv", "key,value\npw,a\n%s\nb,c\n", "line 3: a cell is alone"},
		{"a.csv", "key,value\npw,a\n%s+\n", "line 3 is below the table"},
		{"a.csv", "%s\nkey,value\npw,a\n", "line 1 is above the table"},
		{"a.csv", "ann,@%s\nbob,b\n", "line 1: cell 2 looks like data"},
		{"a.csv", "key,value\npw,%s\xe4\n", "line 2: the text is not UTF-8"},
	} {
		text := c.text
		if strings.Contains(text, "%s") {
			text = fmt.Sprintf(text, secret)
		}
		_, notes, err := read(c.name, text, Options{})
		said := fmt.Sprint(err, notes)
		if e, ok := errors.AsType[*LineError](err); ok {
			said += fmt.Sprint(e.Try)
		}
		assert.Contains(t, said, c.want, text)
		assert.False(t, strings.ContainsAny(said, secret), said)
	}
}

func TestHalfOfASurrogatePairIsRejected(t *testing.T) {
	for name, text := range map[string]string{
		"a.json":       `{"a":{"b":"%s"}}`,
		"name.json":    `{"a":{"%s":1}}`,
		"a.jsonl":      `{"key":"a","value":"%s"}`,
		"a.yaml":       `a: "%s"`,
		"a.toml":       `a = "%s"`,
		"a.properties": `a = %s`,
		"a.env":        `a=$'%s'`,
	} {
		for _, half := range []string{`\ud83d`, `\ude00x`, `\ude00\ud83d`} {
			_, _, err := read(name, fmt.Sprintf(text, half), Options{})
			assert.ErrorContains(t, err, "line 1: ", name)
		}
	}
	pairs, _, err := read("a.properties", `a = \\ud83d \ud83d\ude00`, Options{})
	require.NoError(t, err)
	require.Equal(t, `a=\ud83d 😀`+"\n", pairs)
}

func TestSelectRejectsTextAfterTheValue(t *testing.T) {
	for _, rest := range []string{`{"a":{"c":2}}`, `,{"a":{"c":2}}`, `},"c":2}`, "text"} {
		_, _, err := read("a.json", `{"a":{"b":1}}`+"\n"+rest, Options{Select: "a"})
		assert.ErrorContains(t, err, "line 2: --select needs a file with one JSON value", rest)
	}
}

func TestFirstRowWithoutAHeaderIsNotQuoted(t *testing.T) {
	const rows = "ann," + secret + "7,admin\nbob,b,user\n"
	for _, c := range []struct {
		text    string
		options Options
		want    string
	}{
		{rows, Options{Key: "1"}, "only ann, (column 2), admin"},
		{rows, Options{Value: "admin"}, `"(column 2)" was left out`},
		{rows + ",c,user\n", Options{}, "[--key admin]"},
		{"ann," + secret + ",a@example.com\nbob,b,c\n", Options{First: 1, Key: "user"}, "(column 2)"},
		{"id,name,line1\na,b,c\n", Options{Key: "id", Value: "name"}, `"line1" was left out`},
	} {
		_, notes, err := read("a.csv", c.text, c.options)
		said := fmt.Sprint(err, notes)
		if e, ok := errors.AsType[*LineError](err); ok {
			said += fmt.Sprint(e.Try)
		}
		assert.Contains(t, said, c.want)
		assert.NotContains(t, said, secret)
	}
}
