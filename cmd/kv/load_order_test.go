package main

import (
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
	{`{"key":"k#","value":"v#"}`, `{"bucket":"A","key":"k#","revision":#,"base64":"AAE="}`, `{"bucket":"A","key":"k#","revision":#,"value":"v"}`},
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
	p.kv("load", "B", tempFile(t, "a.jsonl", `{"age":30,"id":1}`+"\n"+`{"id":2}`+"\n"+`{"id":3}`+"\n"))
	require.Equal(t, "1\n2\n3\n", p.kv("ls", "B").out)

	lacksID := `{"name":"c"}` + "\n" + `{"id":1,"name":"a"}` + "\n" + `{"id":2,"name":"b"}` + "\n"
	require.Contains(t, p.try("load", "B", tempFile(t, "a.jsonl", lacksID)).err, `line 1: the key is missing: "id"`)
}
