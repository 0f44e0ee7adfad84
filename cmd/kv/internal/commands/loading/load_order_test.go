package loading

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// recordKinds are groups of records that can occur in one file. # stands for a distinct number.
var recordKinds = [][]string{
	{`{"key":"k#","value":"v#"}`, `{"value":"v#","key":"k#"}`, `{"key":"k#"}`, `{"key":"k#","on":true}`, `{"key":"k#","value":1,"note":"n"}`},
	{`{"id":#,"name":"n#"}`, `{"id":#,"age":30}`, `{"id":#}`, `{"key":"k#","value":1}`},
	{`{"key":"k#","value":"v#"}`, `{"value":"v#"}`, `{"value":"v#","key":"k#"}`},
	unorderedKinds,
	{`{"key":"k#","value":"plain #"}`, `{"key":"k#","value":"plain #","flags":1}`, `{"key":"k#","flags":0,"value":"cmVkIQ=="}`},
	{`{"key":"k#","value":"v#"}`, `{"key":"k#","revision":#,"operation":"PUT","created":"2026-01-02T15:04:05Z","base64":"AAE="}`},
	{`{"key":"k#","value":"v#"}`, `{"bucket":"A","key":"k#","revision":#,"value":"v"}`},
	{`{"key":"k#","value":"blue"}`, `{"key":"k#","value":"YQ=="}`, `{"key":"k#","flags":0,"value":"cmVkIQ=="}`},
}

// unorderedKinds need --key: see TestKeyIsTheFirstFieldOfTheFirstObject.
var unorderedKinds = []string{`{"name":"n#","id":#}`, `{"age":30,"id":#}`, `{"id":#,"key":"k#"}`, `{"name":"n#"}`}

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

// mixedOrigins is the refusal that the first record can avoid, by suggesting the format that the values
// bear out. Such files must keep loading, and all orders that load must give the same bucket.
const mixedOrigins = "only some records look like an export"

// loadOutcomeOf returns the bucket that a file gives, or the kind of its error.
func loadOutcomeOf(p *clitest.Place, name, text string, flags ...string) (outcome string, isLoaded bool) {
	r := p.Try(append([]string{"load", "B", clitest.TempFile(p.T, name, text), "--delete"}, flags...)...)
	if r.Status == 0 {
		return p.KV("export", "B", "--format", "jsonl").Out, true
	}
	require.Regexp(p.T, errorOfLine, r.Err)
	if unsuitableKey.MatchString(r.Err) {
		return "the key field is unsuitable", false
	}
	return particulars.ReplaceAllString(errorOfLine.FindStringSubmatch(r.Err)[1], "_"), false
}

func TestOrderOfRecordsDoesNotMatter(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.KV("add", "B")
	loaded := map[bool]int{}
	for seed := range uint64(200) {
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
		if slices.Contains(unorderedKinds, usual) {
			flags = []string{"--key", "id"}
		}
		first := recordFormats[name](records)
		want, isLoaded := loadOutcomeOf(p, name, first, flags...)
		loaded[isLoaded]++
		for range 3 {
			random.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
			text := recordFormats[name](records)
			got, _ := loadOutcomeOf(p, name, text, flags...)
			if strings.HasPrefix(want, mixedOrigins) {
				want = got
			}
			if strings.HasPrefix(got, mixedOrigins) {
				continue
			}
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
	} {
		for name, join := range recordFormats {
			for _, records := range [][]string{c.records, {c.records[1], c.records[0]}} {
				p := clitest.NewDirectory(t)
				p.KV("add", "B")
				r := p.Try("load", "B", clitest.TempFile(t, name, join(records)), "--delete")
				require.Equal(t, 1, r.Status)
				var got []string
				for _, command := range clitest.Recommended(r.Err) {
					clitest.Succeeded(t, clitest.RunWith(t, command, ""))
					got = append(got, contents(t, p.Dir, "B"))
				}
				require.Equal(t, c.want, got, r.Err)
			}
		}
	}
}

func TestNoteNamesTheFirstRecordWithoutAValue(t *testing.T) {
	t.Parallel()
	const pair = `{"key":"a","value":"red"}`
	for name, join := range recordFormats {
		for line, records := range map[string][]string{
			"line 1": {`{"key":"b"}`, `{"key":"c"}`, pair},
			"line 2": {pair, `{"key":"b"}`, `{"key":"c"}`},
		} {
			p := clitest.NewDirectory(t)
			p.KV("add", "B")
			file := clitest.TempFile(t, name, join(records))
			note := line + " lacks it. Use --value value instead of --key"
			require.Contains(t, p.KV("load", "B", file, "--key", "key", "--dry-run").Err, note)
			require.Contains(t, p.KV("load", "B", file, "--key", "key").Err, note)
			require.Equal(t, pair, p.KV("get", "B", "a", "--raw").Out)

			rejected := p.Try("load", "B", file, "--key", "key", "--value", "value")
			require.Equal(t, 1, rejected.Status)
			require.Contains(t, rejected.Err, line)
			p.KV("load", "B", file, "--value", "value")
			require.Equal(t, "a=red b= c=", contents(t, p.Dir, "B"))
		}
	}
}

// numbered returns records in which # counts from 2.
func numbered(kind string, n int) (records []string) {
	for i := range n {
		records = append(records, strings.ReplaceAll(kind, "#", fmt.Sprint(i+2)))
	}
	return records
}

// Scripts rely on this rule, although it depends on the order.
func TestKeyIsTheFirstFieldOfTheFirstObject(t *testing.T) {
	t.Parallel()
	const first, usual, swapped = `{"id":1,"name":"a"}`, `{"id":#,"name":"n#"}`, `{"name":"n#","id":#}`
	for name, join := range recordFormats {
		for _, c := range []struct {
			others []string
			flags  []string
			note   string
		}{
			{numbered(swapped, 1), nil, `another field may be the key in 1 of 2 objects, such as "name" in line 2`},
			{numbered(swapped, 1), []string{"--value", "id"}, "1 of 2 objects"},
			{numbered(swapped, 20), nil, "20 of 21 objects"},
			{append(numbered(usual, 20), `{"name":"z","id":99}`), nil, "1 of 22 objects"},
			{numbered(`{"after":#,"id":#}`, 20), nil, "20 of 21 objects"},
			{numbered(`{"key":"#.pem","id":#}`, 2), nil, `such as "key"`},
			{numbered(`{"id":#,"key":"k","value":1}`, 2), nil, `such as "key"`},
		} {
			p := clitest.NewDirectory(t)
			p.KV("add", "B")
			file := clitest.TempFile(t, name, join(append([]string{first}, c.others...)))
			require.Contains(t, p.KV(append([]string{"load", "B", file}, c.flags...)...).Err, c.note)
			require.Regexp(t, fmt.Sprintf(`^(\d+\n){%d}$`, 1+len(c.others)), p.KV("ls", "B").Out)
		}
	}
}

func TestRecordWithoutItsKeyDoesNotReplaceAllKeys(t *testing.T) {
	t.Parallel()
	const pair = `{"key":"a","value":1,"note":"n"}`
	for name, join := range recordFormats {
		p := clitest.NewDirectory(t)
		p.KV("add", "B")
		p.KV("put", "B", "a", "kept")
		for _, records := range [][]string{
			{`{"id":1,"name":"a"}`, `{"name":"b"}`}, {`{"value":2}`, pair}, {`{"note":"m","value":2}`, pair}, {pair, `{"value":2}`},
		} {
			require.Contains(t, p.Try("load", "B", clitest.TempFile(t, name, join(records)), "--delete").Err, "the key is missing")
			require.Equal(t, "a,kept", p.Values())
		}
	}
}

func TestOnlySomeRecordsHaveTheFieldsOfAnExport(t *testing.T) {
	t.Parallel()
	const token = `{"key":"t","value":"c2VjcmV0IQ==","flags":1}`
	const deletion = `{"created":"y","key":"t","operation":"DELETE","revision":2}`
	for _, c := range []struct{ before, last, want, note string }{
		{`{"key":"a","value":"red"} {"key":"b","value":"blue"}`, token, "c2VjcmV0IQ==", "none was decoded"},
		{`{"key":"a","value":"red"} {"key":"b","value":"read only","flags":1}`, token, "c2VjcmV0IQ==", "none was decoded"},
		{`{"key":"a","value":"YQ==","flags":0}`, `{"key":"t","value":"3q2+7wAB"}`, "\xde\xad\xbe\xef\x00\x01", "all were decoded"},
		{`{"key":"a","value":1}`, `{"key":"t","value":null,"operation":"DELETE","revision":2,"created":"y"}`, "null", "Loaded 2 keys"},
		{`{"key":"a","revision":1,"operation":"remove"}`, `{"key":"t","value":1}`, "1", "taken for deletions, such as line 1"},
		{`{"key":"a","operation":"GET","created":"x"}`, deletion, deletion, "Loaded 2 keys"},
	} {
		p := clitest.NewDirectory(t)
		p.KV("add", "B")
		require.Contains(t, p.KV("load", "B", clitest.TempFile(t, "a.jsonl", c.before+c.last)).Err, c.note)
		require.Equal(t, c.want, p.KV("get", "B", "t", "--raw").Out)
	}
}

func TestOneRecordMakesNoFileAnExport(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{"key":"a","value":"blue"} {"key":"b","value":"c2VjcmV0IQ==","flags":1}`:                            "",
		`{"key":"b","operation":"REMOVE","revision":2} {"key":"a","value":1,"operation":"PUT","revision":1}`: "a=1",
		`{"key":"a/","value":"","flags":0} {"key":"b","value":"Yg=="}`:                                       "b=b",
		`{"key":"a","value":"YQ==","flags":0} {"key":"b","value":"Europe/Paris"}`:                            "",
		`{"key":"a","value":"true"} {"key":"b","value":"test","flags":1}`:                                    "a=true b=test",
		`{"key":"a","value":"test","flags":1} {"key":"b","value":"true"}`:                                    "",
		`{"key":"a","value":1,"operation":"SET","revision":1} {"key":"b","operation":"DELETE","revision":2}`: "a=1",
		`{"key":"a","value":"red"} {"key":"b","value":"test","lockIndex":0}`:                                 "a=red b=test",
		`{"key":"a","value":1} {"key":"b","value":null,"operation":"edit","revision":2}`:                     "a=1 b=null",
		`{"key":"a","value":"YQ=="} {"key":"b","value":"Yg==","flags":0}`:                                    "",
	} {
		p := clitest.NewDirectory(t)
		p.KV("add", "B")
		r := p.Try("load", "B", clitest.TempFile(t, "a.jsonl", text))
		require.Equal(t, want == "", r.Status != 0, r.Err)
		require.Equal(t, want, contents(t, p.Dir, "B"))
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
	p := clitest.NewDirectory(t)
	p.KV("add", "B")
	for text, want := range map[string]string{
		`{"a":1,"b":2}` + "\n" + `{"b":2,"a":1}` + "\n":               `field "a" repeats`,
		`{"key":"a","flags":0,"value":"?"}` + "\n" + `{"p":1}` + "\n": "the key is missing",
	} {
		require.Contains(t, p.Pipe(&repeating{text: text, allowed: 4 << 20}, "load B").Err, want)
	}
}
