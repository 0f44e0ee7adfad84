package loading

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// contents returns the keys and values of a bucket as "key=value", separated by spaces.
func contents(t *testing.T, dir, bucket string) string {
	t.Helper()
	var pairs []string
	for line := range strings.Lines(clitest.Done(t, dir, "", "export", bucket, "--format", "jsonl")) {
		var pair struct {
			Key   string
			Value json.RawMessage
		}
		require.NoError(t, json.Unmarshal([]byte(line), &pair))
		pairs = append(pairs, pair.Key+"="+strings.Trim(string(pair.Value), `"`))
	}
	return strings.Join(pairs, " ")
}

// Each recommended command loads the contents that it promises.
func TestLoadRecommendations(t *testing.T) {
	for name, c := range map[string]struct {
		file  string
		flags []string
		want  []string
	}{
		"properties":      {file: "url=https\\://a\nport: 80\n", want: []string{"port=80 url=https://a"}},
		"escapes":         {file: "name=Gr\\u00fc\\u00dfe\n", want: []string{"name=Grüße"}},
		"not Consul":      {file: `[{"key":"a","flags":0,"value":"test"},{"key":"b","flags":1,"value":"blue"}]`, want: []string{"a=test b=blue"}},
		"not base64":      {file: `[{"key":"a","flags":0,"value":"a b"},{"key":"b","flags":1,"value":7}]`, want: []string{"a=a b b=7"}},
		"number":          {file: `[{"key":"b","flags":1,"value":7}]`, want: []string{"b=7"}},
		"documents":       {file: "a: 1\n---\nb: 2\n", want: []string{"a=1", "b=2"}},
		"selected":        {file: "data:\n  a: 1\n---\nb: 2\n---\ndata:\n  c: 3\n", flags: []string{"--select", "data"}, want: []string{"a=1", "c=3"}},
		"invalid keys":    {file: "[my db]\nport = 1\n", flags: []string{"--flatten"}, want: []string{"my=20db.port=1"}},
		"list of scalars": {file: "ports:\n- 80\n- 443\n", flags: []string{"--select", "ports"}, want: []string{"1=80 2=443"}},
		"etcd after jq":   {file: `[{"key":"L2E=","value":"cmVk"}]`, want: []string{"/a=red", "L2E==cmVk"}},
		"pair and more":   {file: `{"key":"a","value":1,"b":2}`, want: []string{"a=1", "b=2 key=a value=1"}},
		"separators":      {file: "key,value;x\na,1;2\n", flags: []string{"--key", "key"}, want: []string{`a={"key":"a","value;x":"1;2"}`}},
		"no header":       {file: "art-1,a\nart-2,b\n", want: []string{"art-1=a art-2=b", `art-2={"a":"b","art-1":"art-2"}`}},
		"open quote":      {file: "key,value\na,\"x\nb,2\n", want: []string{`a=\"x b=2`}},
		"total":           {file: "id,n\na,1\nTotal,1\n", want: []string{`Total={"id":"Total","n":"1"} a={"id":"a","n":"1"}`, `a={"id":"a","n":"1"}`}},
		"after --":        {file: "a: 1\n---\nb: 2\n", flags: []string{"--", "-"}, want: []string{"a=1", "b=2"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "buckets")
			clitest.Done(t, dir, "", "add", "B")
			r := clitest.RunIn(t, dir, c.file, append([]string{"load", "B"}, c.flags...)...)
			require.Equal(t, cli.StatusFailed, r.Status, r.Err)
			require.Empty(t, contents(t, dir, "B"))
			var got []string
			for _, args := range clitest.Recommended(r.Err) {
				clitest.Done(t, dir, c.file, args...)
				got = append(got, contents(t, dir, "B"))
				clitest.Done(t, dir, "", "del", "B", ">", "-f")
			}
			require.Equal(t, c.want, got, r.Err)
		})
	}
}

func TestSwappedArgumentsKeepFlags(t *testing.T) {
	dir, file := filepath.Join(t.TempDir(), "buckets"), filepath.Join(t.TempDir(), "a.env")
	require.NoError(t, os.WriteFile(file, []byte("A=1\n"), 0o666))
	clitest.Done(t, dir, "", "add", "B")
	commands := clitest.Recommended(clitest.RunIn(t, dir, "", "load", file, "B", "--dry-run").Err)
	require.Contains(t, clitest.Done(t, dir, "", commands[0]...), "Differences in bucket B")
	require.Empty(t, contents(t, dir, "B"))
}

func TestDeleteNeedsCompleteFile(t *testing.T) {
	const a, b = `{"key":"YQ==","mod_revision":2,"value":"MQ=="}`, `{"key":"Yg==","mod_revision":3,"value":"Mg=="}`
	const firstPage, lastPage = `{"kvs":[` + a + `],"more":true,"count":2}`, `{"kvs":[` + b + `],"count":1}`
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "B", "--history", "5")
	clitest.Done(t, dir, "a=0\nb=2\n", "load", "B")
	clitest.Done(t, dir, "", "put", "B", "a", "1")
	export := clitest.Done(t, dir, "", "export", "B")
	for _, c := range []struct{ file, flags, cause string }{
		{firstPage, "", `etcd has more keys ("more": true)`},
		{`{"kvs":[` + a + `],"count":2}`, "", "1 of the 2 keys"},
		{strings.Join(strings.SplitAfter(export, "\n")[:2], ""), "", "the export is truncated"},
		{clitest.Done(t, dir, "", "revert", "B", "--at", "2", "--dry-run", "--json"), "", "only changed keys"},
		{`{"items":[{"key":"a","value":1}],"metadata":{"continue":"x"}}`, "--select items", "one page of a longer list"},
		{`{"Parameters":[{"Name":"a","Value":"1"}],"NextToken":"x"}`, "--select Parameters --value Value", "one page of a longer list"},
		{"key,value\na,1\n... and 1 more\n", "", "the table is truncated"},
	} {
		r := clitest.RunIn(t, dir, c.file, append([]string{"load", "B", "--delete"}, strings.Fields(c.flags)...)...)
		require.Equal(t, cli.StatusFailed, r.Status, c.file)
		require.Contains(t, r.Err, c.cause)
		require.Equal(t, "a=1 b=2", contents(t, dir, "B"))

		r = clitest.RunIn(t, dir, c.file, append([]string{"load", "B", "--dry-run"}, strings.Fields(c.flags)...)...)
		require.Zero(t, r.Status, r.Err)
		require.Contains(t, r.Err, c.cause)
	}
	for _, file := range []string{firstPage + lastPage, export} {
		clitest.Done(t, dir, "", "put", "B", "c", "3")
		clitest.Done(t, dir, file, "load", "B", "--delete")
		require.Equal(t, "a=1 b=2", contents(t, dir, "B"))
	}
}

func TestEmptyExportLoads(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "B")
	for _, format := range []string{"", "csv", "json", "jsonl", "env"} {
		clitest.Done(t, dir, clitest.Done(t, dir, "", "export", "B", "--format", format), "load", "B")
		file := filepath.Join(t.TempDir(), "empty."+format)
		clitest.Done(t, dir, "", "export", "B", file, "--format", format)
		clitest.Done(t, dir, "", "load", "B", file)
	}
}

// In Java properties, each further line of a private key is read as a key.
func TestInvalidKeyWithoutAValueIsNotQuoted(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B")
	said := p.Step("!load B --format properties < key=-----BEGIN\nZq7hidden+a\nZq7hidden+b==\na@b=1\n")
	require.Contains(t, said, "line 3: the key, which has no value")
	require.Contains(t, said, `line 4: key "a@b"`)
	require.NotContains(t, said, "Zq7hidden")
}

// The advice tries the first row as a header, whose cells must not become the names in --key.
func TestAdviceQuotesNoValues(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B")
	said := p.Step("!load B --format csv < ann,p@Zq7hidden\nbob,b\nbob,c\n")
	require.Contains(t, said, "This works")
	require.NotContains(t, said, "Zq7hidden")
}
