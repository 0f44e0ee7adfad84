package load

import (
	"bytes"
	"fmt"
	"iter"
	"math/rand/v2"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// entriesOf returns pairs of keys and values as entries.
func entriesOf(pairs []string) iter.Seq2[kv.Entry, error] {
	return func(yield func(kv.Entry, error) bool) {
		for i := 0; i < len(pairs); i += 2 {
			if !yield(kv.Entry{Key: pairs[i], Value: []byte(pairs[i+1])}, nil) {
				return
			}
		}
	}
}

// written returns pairs after they were written to a file and read again.
func written(format Format, pairs []string) (string, []string, error) {
	var file bytes.Buffer
	if _, err := Write(&file, format, entriesOf(pairs)); err != nil {
		return "", nil, err
	}
	f, err := Open(inputOf(file.String()), "", Options{})
	if err != nil {
		return file.String(), nil, err
	}
	var read []string
	err = f.Each(func() { read = nil }, func(p Pair) error {
		read = append(read, p.Key, string(p.Value))
		return nil
	})
	return file.String(), read, err
}

// What was written is read again as it was, in every format.
func TestWrittenFilesAreReadAgain(t *testing.T) {
	texts := []string{
		"", "red", "=1+1", "'=1+1", "''-x", "-5", "-5+cmd", "@SUM(A1)", "\t=1", "+49 30 1", "'quoted'", " spaces ", "a,b;c|d\te", `say "hi"`, `\n`, `C:\data`, "$HOME ${X}", "#fff # no",
		"two\nlines", "\nfoo,", "\n", "\r\n", "\ufeffmark", "\x00\x01", "\xff\xfe", binaryPrefix + "AA==", binaryPrefix, `{"a":1}`, `{"a": 1}`, `"text"`, "null", "1.0", "1e5", "007", `[1,"<b>"]`, "\u2028", "`x`", "value", "a=b",
		"=\"007\"", "INSERT INTO t (a)", "a: 1", "[section]", "Total", "--", "|", "<p> <b>", "key,value", "true", "漢字", "export A=1 B=2",
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		var pairs []string
		for i := range 1 + random.IntN(6) {
			text := texts[random.IntN(len(texts))]
			if random.IntN(3) == 0 {
				text += texts[random.IntN(len(texts))]
			}
			pairs = append(pairs, fmt.Sprintf("%s%d", []string{"k", "_", "KEY_", "value"}[random.IntN(4)], i), text)
		}
		for _, format := range []Format{CSV, JSON, JSONL, Env} {
			file, read, err := written(format, pairs)
			require.NoError(t, err, "%s %q\n%s", format, pairs, file)
			require.Equal(t, pairs, read, "%s\n%s", format, file)
		}
	}
}

func TestWrittenFiles(t *testing.T) {
	pairs := []string{"-x", "=1+1", "limits", `{"cpu":2}`, "photo", "\xff"}
	for format, want := range map[Format]string{
		CSV:   "key,value\n'-x,'=1+1\nlimits,\"{\"\"cpu\"\":2}\"\nphoto,\"" + binaryPrefix + "/w==\"\n",
		JSON:  "{\n  \"-x\": \"=1+1\",\n  \"limits\": {\"cpu\":2},\n  \"photo\": \"" + binaryPrefix + "/w==\"\n}\n",
		JSONL: "{\"key\":\"-x\",\"value\":\"=1+1\"}\n{\"key\":\"limits\",\"value\":{\"cpu\":2}}\n{\"key\":\"photo\",\"value\":\"" + binaryPrefix + "/w==\"}\n",
	} {
		file, read, err := written(format, pairs)
		require.NoError(t, err, format)
		require.Equal(t, want, file)
		require.Equal(t, pairs, read)
	}
	for _, key := range []string{"key", "value", "revision", "header", "kvs"} { // a table can have any key
		_, read, err := written(CSV, []string{key, "value", "other", "value"})
		require.NoError(t, err)
		require.Equal(t, []string{key, "value", "other", "value"}, read)
	}
	for _, c := range []struct {
		format    Format
		key, want string
	}{
		{JSON, "key", "use --format jsonl"}, {JSON, "KEY", "use --format jsonl"},
		{Env, "a=40b", "use --format csv or jsonl"}, {Env, strings.Repeat("a/", 9), "cannot be the name"},
	} {
		_, _, err := written(c.format, []string{c.key, "1"})
		require.ErrorContains(t, err, c.want)
	}
}

// A shell that sources an export gets every value unchanged, and executes none.
func TestEnvIsSafeInShell(t *testing.T) {
	values := []string{
		"`echo ran`", "$(echo ran)", "$HOME", "it's", "it's `x` \"$y\"", "'; echo ran; '", "a\n[b]\nc=1", "\\", "a\\\nb", "~", "*", "!!", " ", "a\tb", "#", "",
	}
	var pairs []string
	script := ""
	for i, value := range values {
		pairs = append(pairs, fmt.Sprint("V", i), value)
		script += fmt.Sprintf("printf '%%s|' \"$V%d\"\n", i)
	}
	file, read, err := written(Env, pairs)
	require.NoError(t, err)
	require.Equal(t, pairs, read)
	for _, shell := range []string{"sh", "bash"} {
		if _, err := exec.LookPath(shell); err != nil || runtime.GOOS == "windows" {
			continue
		}
		out, err := exec.Command(shell, "-c", file+script).CombinedOutput()
		require.NoError(t, err)
		require.Equal(t, strings.Join(values, "|")+"|", string(out), shell)
	}
	for _, pair := range [][]string{{"a.b", "1"}, {"a-b", "1"}, {"1a", "1"}, {"OPTIND", "a[$(x)]"}, {"PS1", "$(x)"}, {"PROMPT_COMMAND", "x"}} {
		_, _, err := written(Env, pair)
		require.ErrorContains(t, err, "use --format csv or jsonl", pair)
	}
}

// A spreadsheet that splits at semicolons or tabs finds no formula either.
func TestCSVHidesSplitFormulas(t *testing.T) {
	pairs := []string{"a", "x;=1+1", "b", "x\t@SUM(A1)", "c", "1;-5"}
	file, read, err := written(CSV, pairs)
	require.NoError(t, err)
	require.Equal(t, pairs, read)
	require.NotContains(t, file, "=1+1")
	require.NotContains(t, file, "SUM")
	require.Contains(t, file, "1;-5")
}

func TestCSVHidesFormulasAfterLineBreaks(t *testing.T) {
	for value, isHidden := range map[string]bool{
		"a\n=1+1": true, "\n=1": true, "a\nb\n\"=1": true, "a\r=1": true, "a\r\n=1": true,
		"a\n@SUM(A1)": true, "a\n- b\n+cmd|x": true,
		"a\nb=1": false, "a\n-5": false, "list:\n- a\n- b\n": false,
	} {
		file, read, err := written(CSV, []string{"k", value})
		require.NoError(t, err)
		require.Equal(t, []string{"k", value}, read)
		require.Equal(t, isHidden, strings.Contains(file, binaryPrefix), "%q", value)
	}
}

func TestCSVWithMostlyEmptyValuesIsReadAgain(t *testing.T) {
	for _, blank := range []string{"", " ", "\n"} {
		for _, first := range []string{"", "on", "a;b", "a=b"} {
			pairs := []string{"first", first}
			for i := range 30 {
				pairs = append(pairs, fmt.Sprint("OPTION_", i), blank)
			}
			file, read, err := written(CSV, pairs)
			require.NoError(t, err, file)
			require.Equal(t, pairs, read)
		}
	}
}
