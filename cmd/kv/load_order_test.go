package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// recordKinds are groups of records that can occur in one file. # stands for a distinct number.
var recordKinds = [][]string{
	{`{"key":"k#","value":"v#"}`, `{"value":"v#","key":"k#"}`, `{"key":"k#"}`, `{"key":"k#","on":true}`, `{"key":"k#","value":1,"note":"n"}`},
	{`{"id":#,"name":"n#"}`, `{"name":"n#","id":#}`, `{"age":30,"id":#}`, `{"id":#}`, `{"on":true,"id":#}`, `{"name":"a #","id":#}`},
	{`{"id":#,"name":"n#"}`, `{"id":#,"key":"k#"}`},
	{`{"key":"k#","value":"plain #"}`, `{"key":"k#","value":"plain #","flags":1}`, `{"key":"k#","flags":0,"value":"cmVkIQ=="}`},
	{`{"key":"k#","value":"v#"}`, `{"key":"k#","revision":#,"operation":"PUT","created":"2026-01-02T15:04:05Z","base64":"AAE="}`},
	{`{"key":"k#","value":"v#"}`, `{"bucket":"A","key":"k#","revision":#,"value":"v"}`},
	{`{"key":"k#","value":"blue"}`, `{"key":"k#","value":"YQ=="}`, `{"key":"k#","flags":0,"value":"cmVkIQ=="}`},
}

// recordFormats join records.
var recordFormats = map[string]func(records []string) string{
	"a.jsonl": func(records []string) string { return strings.Join(records, "\n") + "\n" },
	"a.json":  func(records []string) string { return "[" + strings.Join(records, ",\n") + "]" },
	"a.yaml":  func(records []string) string { return "- " + strings.Join(records, "\n- ") + "\n" },
}

var (
	errorOfLine = regexp.MustCompile(`line \d+: (.*)`)
	particulars = regexp.MustCompile(`\d+|"[^"]*"|, only .*`)
	// unsuitableKey matches the errors of which one field can have several. The first is reported.
	unsuitableKey = regexp.MustCompile(`repeats, and so|has neither text|A key consists of`)
)

// loadOutcomeOf returns the bucket that a file gives, or the kind of its error.
func loadOutcomeOf(p *place, name, text string, flags ...string) (outcome string, isLoaded bool) {
	r := p.try(append([]string{"load", "B", tempFile(p.t, name, text), "--delete"}, flags...)...)
	if r.status == 0 {
		return p.kv("export", "B", "--format", "jsonl").out, true
	}
	require.Regexp(p.t, errorOfLine, r.err)
	if unsuitableKey.MatchString(r.err) {
		return "the key field is unsuitable", false
	}
	return particulars.ReplaceAllString(errorOfLine.FindStringSubmatch(r.err)[1], "_"), false
}

func TestOrderOfRecordsDoesNotMatter(t *testing.T) {
	t.Parallel()
	p := newDirectory(t)
	p.kv("add", "B")
	loaded := map[bool]int{}
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		kinds := recordKinds[random.IntN(len(recordKinds))]
		usual := kinds[random.IntN(len(kinds))]
		odd := kinds[random.IntN(len(kinds))]
		var records []string
		for i := range 2 + random.IntN(4) {
			kind := []string{usual, usual, odd}[random.IntN(3)]
			records = append(records, strings.ReplaceAll(kind, "#", fmt.Sprint(i+1)))
		}
		name := []string{"a.jsonl", "a.json", "a.yaml"}[seed%3]
		var flags []string
		if slices.Contains(recordKinds[0], usual) && slices.Contains(recordKinds[0], odd) {
			flags = [][]string{nil, nil, {"--key", "key"}, {"--value", "value"}}[random.IntN(4)]
		}
		first := recordFormats[name](records)
		want, isLoaded := loadOutcomeOf(p, name, first, flags...)
		loaded[isLoaded]++
		for range 3 {
			random.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
			text := recordFormats[name](records)
			got, _ := loadOutcomeOf(p, name, text, flags...)
			require.Equal(t, want, got, "%s %q\n%s\n%s", name, flags, first, text)
		}
	}
	require.Greater(t, loaded[true], 10)
	require.Greater(t, loaded[false], 10)
}

func TestRecordsThatDisagreeAreRejectedWithFlags(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ records, want []string }{
		{[]string{`{"key":"a"}`, `{"key":"b","value":"red"}`}, []string{`a= b=red`, `a={"key":"a"} b={"key":"b","value":"red"}`}},
		{[]string{`{"id":1,"n":"a"}`, `{"n":"b","id":2}`}, []string{`1={"id":1,"n":"a"} 2={"id":2,"n":"b"}`, `a={"id":1,"n":"a"} b={"id":2,"n":"b"}`}},
	} {
		for name, join := range recordFormats {
			for _, records := range [][]string{c.records, {c.records[1], c.records[0]}} {
				p := newDirectory(t)
				p.kv("add", "B")
				r := p.try("load", "B", tempFile(t, name, join(records)), "--delete")
				require.Equal(t, 1, r.status)
				var got []string
				for _, command := range recommended(r.err) {
					succeeded(t, runWith(t, command, ""))
					got = append(got, contents(t, p.dir, "B"))
				}
				require.Equal(t, c.want, got, r.err)
			}
		}
	}
}

func TestOptionalFirstFieldIsNotTheKey(t *testing.T) {
	t.Parallel()
	p := newDirectory(t)
	p.kv("add", "B")
	p.kv("load", "B", tempFile(t, "a.jsonl", `{"age":30,"id":1}`+"\n"+`{"age":31,"id":2}`+"\n"+`{"id":3}`+"\n"))
	require.Equal(t, "1\n2\n3\n", p.kv("ls", "B").out)

	lacksID := `{"name":"c"}` + "\n"
	for i := range 4 {
		lacksID += fmt.Sprintf(`{"id":%d,"name":"n%[1]d"}`+"\n", i)
	}
	require.Contains(t, p.try("load", "B", tempFile(t, "a.jsonl", lacksID)).err, `line 1: the key is missing: "id"`)
}

func TestRecordWithoutItsKeyDoesNotReplaceAllKeys(t *testing.T) {
	t.Parallel()
	const a, b, lacksID = `{"id":1,"name":"a"}`, `{"id":2,"name":"b"}`, `{"name":"c"}`
	const same = `{"id":"admin","name":"admin"}`
	for name, join := range recordFormats {
		p := newDirectory(t)
		p.kv("add", "B")
		original := tempFile(t, name, join([]string{a, b, same}))
		p.kv("load", "B", original)
		for _, records := range [][]string{
			{a, b, lacksID}, {a, lacksID, `{"age":2,"name":"d"}`}, {a, lacksID, `{"name":"d"}`}, {a, same, lacksID},
			{`{"age":1,"id":2,"name":"b"}`, lacksID, a},
		} {
			for _, flag := range []string{"--dry-run", "--dry-run=false", "--original=" + original} {
				r := p.try("load", "B", tempFile(t, name, join(records)), "--delete", flag)
				require.Equal(t, 1, r.status)
				require.Contains(t, r.err, "--key id")
				require.Equal(t, "1\n2\nadmin\n", p.kv("ls", "B").out)
			}
		}
		valueFirst := join([]string{`{"v":0,"id":1,"name":"a"}`, `{"id":2,"name":"b","v":0}`, `{"name":"c","v":0}`})
		require.Contains(t, p.try("load", "B", tempFile(t, name, valueFirst), "--delete", "--value", "v").err, "--key id")
		keyIsValue := join([]string{a, `{"name":"b","id":2}`})
		require.Contains(t, p.try("load", "B", tempFile(t, name, keyIsValue), "--delete", "--value", "id").err, "--key id")

		optionalAge := []string{`{"id":7}`, `{"age":2,"id":8}`, `{"age":1,"id":9}`} // the ages are keys by chance
		p.kv("load", "B", tempFile(t, name, join(optionalAge)), "--delete")
		require.Equal(t, "7\n8\n9\n", p.kv("ls", "B").out)
	}
}

func TestOneRecordMakesNoFileAnExport(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{"key":"a","value":"blue"} {"key":"b","value":"c2VjcmV0IQ==","flags":1}`:                            "",
		`{"key":"b","operation":"REMOVE","revision":2} {"key":"a","value":1,"operation":"PUT","revision":1}`: "a=1",
		`{"key":"a/","value":"","flags":0} {"key":"b","value":"Yg=="}`:                                       "",
		`{"key":"b","value":null,"operation":"edit","revision":2} {"key":"a","value":1}`:                     "",
		`{"key":"a","value":1,"operation":"SET","revision":1} {"key":"b","operation":"DELETE","revision":2}`: "a=1",
		`{"key":"a","value":"red"} {"key":"b","value":"test","lockIndex":0}`:                                 "a=red b=test",
		`{"key":"a","value":1} {"key":"b","value":null,"operation":"edit","revision":2}`:                     "a=1 b=null",
		`{"key":"a","value":"YQ=="} {"key":"b","value":"Yg==","flags":0}`:                                    "",
	} {
		p := newDirectory(t)
		p.kv("add", "B")
		r := p.try("load", "B", tempFile(t, "a.jsonl", text))
		require.Equal(t, want == "", r.status != 0, r.err)
		require.Equal(t, want, contents(t, p.dir, "B"))
	}
}

// A repeating input yields a text again and again, and fails after some bytes.
type repeating struct {
	text    string
	offset  int
	allowed int
}

func (r *repeating) Read(p []byte) (int, error) {
	if r.offset > r.allowed {
		return 0, errors.New("read too far")
	}
	for i := range p {
		p[i] = r.text[r.offset%len(r.text)]
		r.offset++
	}
	return len(p), nil
}

func TestEndlessRecordsThatDisagreeAreRejected(t *testing.T) {
	t.Parallel()
	p := newDirectory(t)
	p.kv("add", "B")
	for text, want := range map[string]string{
		`{"a":1,"b":2}` + "\n" + `{"b":2,"a":1}` + "\n":               `field "a" repeats`,
		`{"key":"a","flags":0,"value":"?"}` + "\n" + `{"p":1}` + "\n": "the key is missing",
	} {
		require.Contains(t, p.pipe(&repeating{text: text, allowed: 4 << 20}, "load B").err, want)
	}
}
