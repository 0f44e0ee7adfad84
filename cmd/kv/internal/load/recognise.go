package load

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// binaries are the first bytes of files whose beginning can look like text: Excel, PDF, Parquet, RTF, and compressed files.
var binaries = []string{"PK\x03\x04", "\xd0\xcf\x11\xe0", "%PDF", "PAR1", "{\\rtf", "\x1f\x8b", "(\xb5/\xfd", "BZh", "\xfd7zXZ"}

const isBinary = "the file is binary, and not text: save a spreadsheet as CSV in UTF-8, and unpack or convert other files"

// others are kinds of text. Only the first two are looked for if an option names the format.
var others = []struct {
	pattern *regexp.Regexp
	what    string
}{
	{regexp.MustCompile(`^(?:[ \t]*(?:[#;].*|[\w.-]+ *=.*)?\n)*[ \t]*\[\[?[A-Za-z][\w. -]*\]\]?[ \t]*(?:[#;].*)?(?:\n|$)`), "TOML or INI"},
	{regexp.MustCompile(`(?i)^<(?:\?xml|!doctype|!--|[a-z][\w:.-]*(?:\s[^<>]*)?>\s*<)`), "HTML or XML"},
	{regexp.MustCompile(`^(?:(?:[ \t#].*|-|- .*|---.*|\.\.\.)?\n)*(?:- +)?["']?[\w./-]+["']?:(?:[ \t].*)?(?:\n(?:[ \t#].*|-|- .*|---|\.\.\.|["']?[\w./-]+["']?:(?:[ \t].*)?)?)*$`), "YAML"},
	{regexp.MustCompile(`(?i)^(?:(?:--.*)?\n)*(?:insert into|create table) \S+ ?\(`), "SQL"},
	{regexp.MustCompile(`^(?:(?:#.*|-[e-].*|[\w.-]+ @ .*)?\n)*[A-Za-z][\w.-]*(?:\[[\w,-]+\])?[=~<>!]=\s*[\w.*]+(?:[\s;,].*)?(?:\n|$)`), "a list of packages"},
}

// otherNames matches the names of such files.
var otherNames = regexp.MustCompile(`(?i)\.(ya?ml|toml|xml|html?|sql|ini|properties)$`)

// recognise finds the format of a file, unless an option names it, and rejects what is not supported.
func (f *File) recognise(sample []byte) error {
	text := bytes.TrimSpace(sample)
	extension := strings.ToLower(filepath.Ext(f.name))
	named := f.Format != "" || f.Separator != 0
	const convert = "is not supported: convert the file to JSON or CSV"
	switch other := otherNames.FindStringSubmatch(f.name); {
	case len(text) == 0:
		return errors.New("the file is empty")
	case f.Format == "" && other != nil:
		return fmt.Errorf("%s %s, or use --format env if it only has lines such as NAME=value", strings.ToUpper(other[1]), convert)
	case bytes.Count(text, []byte{0}) > len(text)/10:
		return errors.New(isBinary)
	case bytes.HasPrefix(text, []byte("```")):
		return lineErrorf(1+bytes.Count(sample[:bytes.Index(sample, []byte("```"))], []byte("\n")), "the file begins with ```, as in Markdown: remove the lines with ```")
	}
	whole := wholeLines(text)
	for i, other := range others {
		if (i < 2 || !named) && other.pattern.Match(whole) {
			return fmt.Errorf("the file looks like %s, which %s. If it is something else, --format names that", other.what, convert)
		}
	}
	f.recognised = f.Format == ""
	isJSON := beginsJSON.Match(text)
	switch {
	case !f.recognised:
	case extension == ".jsonl", extension == ".ndjson":
		f.Format = JSONL
	case isJSON, extension == ".json":
		f.Format = JSON
	case extension == ".env", strings.HasPrefix(strings.ToLower(filepath.Base(f.name)), ".env"):
		f.Format = Env
	case extension == ".tsv":
		f.Format = TSV
	case extension != ".csv" && variables.Match(whole):
		f.Format = Env
	default:
		f.Format = CSV
	}
	if isJSON && !f.isTable() && f.Format != Env {
		return f.findShape(bytes.TrimSpace(standardize(text, true)))
	}
	return nil
}

// wholeLines returns a long sample without its last line, which may not be complete.
func wholeLines(sample []byte) []byte {
	if end := bytes.LastIndexByte(sample, '\n'); len(sample) > sampleSize/2 && end > 0 {
		return sample[:end]
	}
	return sample
}

// findShape finds out how a JSON file is built, by its first object, and which program has written it.
func (f *File) findShape(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text[max(bytes.IndexByte(text, '{'), 0):]))
	_, err := d.Token()
	for err == nil && d.More() {
		var name json.Token
		if name, err = d.Token(); err == nil {
			f.first = append(f.first, fmt.Sprint(name))
			err = d.Decode(new(json.RawMessage))
		}
	}
	_, end := d.Token() // of the object, if it is complete
	single := err == nil && end == nil && !d.More()
	has := func(wanted ...string) bool {
		return !slices.ContainsFunc(wanted, func(name string) bool { return nameIndex(f.first, name) < 0 })
	}
	contains := func(name string) bool { return bytes.Contains(text, []byte(`"`+name+`"`)) }
	isList := bytes.HasPrefix(text, []byte("["))
	envelope := !isList && (has("kvs") && contains("mod_revision") || has("header") && contains("raft_term"))
	if f.recognised {
		switch {
		case envelope, has("key", "mod_revision"):
			f.Format = Etcd
		case has("key", "value", "flags"), has("key", "lockindex"):
			f.Format = Consul
		case has("key", "revision", "bucket"), has("key", "revision", "operation"), has("same", "from", "to") && contains("revision"), has("now", "becomes"),
			has("format", "newest") && contains("revkv-export"):
			f.Format = KV
		}
	}
	isPair := f.recognised && has("key", "value")
	switch {
	case isList:
		f.shape = list
	case envelope && f.Format == Etcd:
		f.shape = settings
	case f.Format != JSON, f.Key+f.Value != "", f.Number, isPair && len(f.first) == 2, err == nil && end == nil && !single:
		f.shape = records
	case isPair && single:
		return lineErrorf(1, "the object has a key and a value, but other fields too: is it one key, or is each field a key?").or("--format", "jsonl").or("--format", "json")
	}
	return nil
}
