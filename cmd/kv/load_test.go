package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// contents returns the keys and values of a bucket as "key=value", separated by spaces.
func contents(t *testing.T, dir, bucket string) string {
	t.Helper()
	var pairs []string
	for line := range strings.Lines(done(t, dir, "", "export", bucket, "--format", "jsonl")) {
		var pair struct {
			Key   string
			Value json.RawMessage
		}
		require.NoError(t, json.Unmarshal([]byte(line), &pair))
		pairs = append(pairs, pair.Key+"="+strings.Trim(string(pair.Value), `"`))
	}
	return strings.Join(pairs, " ")
}

var recommendation = regexp.MustCompile(`(?m)(?:^  |: )kv (.*)$`)

// recommended returns the arguments of the commands that a message recommends.
func recommended(message string) (commands [][]string) {
	for _, match := range recommendation.FindAllStringSubmatch(message, -1) {
		commands = append(commands, words(match[1]))
	}
	return commands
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
			done(t, dir, "", "add", "B")
			r := runIn(t, dir, c.file, append([]string{"load", "B"}, c.flags...)...)
			require.Equal(t, statusFailed, r.status, r.err)
			require.Empty(t, contents(t, dir, "B"))
			var got []string
			for _, args := range recommended(r.err) {
				done(t, dir, c.file, args...)
				got = append(got, contents(t, dir, "B"))
				done(t, dir, "", "del", "B", ">", "-f")
			}
			require.Equal(t, c.want, got, r.err)
		})
	}
}

func TestSwappedArgumentsKeepFlags(t *testing.T) {
	dir, file := filepath.Join(t.TempDir(), "buckets"), filepath.Join(t.TempDir(), "a.env")
	require.NoError(t, os.WriteFile(file, []byte("A=1\n"), 0o666))
	done(t, dir, "", "add", "B")
	commands := recommended(runIn(t, dir, "", "load", file, "B", "--dry-run").err)
	require.Contains(t, done(t, dir, "", commands[0]...), "Differences in bucket B")
	require.Empty(t, contents(t, dir, "B"))
}

func TestDeleteNeedsCompleteFile(t *testing.T) {
	const a, b = `{"key":"YQ==","mod_revision":2,"value":"MQ=="}`, `{"key":"Yg==","mod_revision":3,"value":"Mg=="}`
	const firstPage, lastPage = `{"kvs":[` + a + `],"more":true,"count":2}`, `{"kvs":[` + b + `],"count":1}`
	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, "", "add", "B", "--history", "5")
	done(t, dir, "a=0\nb=2\n", "load", "B")
	done(t, dir, "", "put", "B", "a", "1")
	export := done(t, dir, "", "export", "B")
	for _, c := range []struct{ file, flags, cause string }{
		{firstPage, "", `etcd has more keys ("more": true)`},
		{`{"kvs":[` + a + `],"count":2}`, "", "1 of the 2 keys"},
		{strings.Join(strings.SplitAfter(export, "\n")[:2], ""), "", "the export is truncated"},
		{done(t, dir, "", "revert", "B", "--at", "2", "--dry-run", "--json"), "", "only changed keys"},
		{`{"items":[{"key":"a","value":1}],"metadata":{"continue":"x"}}`, "--select items", "one page of a longer list"},
		{`{"Parameters":[{"Name":"a","Value":"1"}],"NextToken":"x"}`, "--select Parameters --value Value", "one page of a longer list"},
		{"key,value\na,1\n... and 1 more\n", "", "the table is truncated"},
	} {
		r := runIn(t, dir, c.file, append([]string{"load", "B", "--delete"}, strings.Fields(c.flags)...)...)
		require.Equal(t, statusFailed, r.status, c.file)
		require.Contains(t, r.err, c.cause)
		require.Equal(t, "a=1 b=2", contents(t, dir, "B"))

		r = runIn(t, dir, c.file, append([]string{"load", "B", "--dry-run"}, strings.Fields(c.flags)...)...)
		require.Zero(t, r.status, r.err)
		require.Contains(t, r.err, c.cause)
	}
	for _, file := range []string{firstPage + lastPage, export} {
		done(t, dir, "", "put", "B", "c", "3")
		done(t, dir, file, "load", "B", "--delete")
		require.Equal(t, "a=1 b=2", contents(t, dir, "B"))
	}
}

func TestEmptyExportLoads(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, "", "add", "B")
	for _, format := range []string{"", "csv", "json", "jsonl", "env"} {
		done(t, dir, done(t, dir, "", "export", "B", "--format", format), "load", "B")
		file := filepath.Join(t.TempDir(), "empty."+format)
		done(t, dir, "", "export", "B", file, "--format", format)
		done(t, dir, "", "load", "B", file)
	}
}
