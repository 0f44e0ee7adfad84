package loading

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// withColors runs a test on a bucket whose keys a to e are red, in a directory and on a server.
func withColors(t *testing.T, history int, test func(t *testing.T, p *clitest.Place)) {
	for name, create := range map[string]func(*testing.T) *clitest.Place{"directory": clitest.NewDirectory, "server": clitest.NewServer} {
		t.Run(fmt.Sprint(name, " with history ", history), func(t *testing.T) {
			p := create(t)
			p.KV("add", "B", "--history", strconv.Itoa(history))
			for key := range strings.FieldsSeq("a b c d e") {
				p.KV("put", "B", key, "red")
			}
			test(t, p)
		})
	}
}

// recolor replaces red with blue in the lines of some keys.
func recolor(export, keys string) string {
	return regexp.MustCompile(`(?m)((?:^|")[`+keys+`][",=].*)red`).ReplaceAllString(export, "${1}blue")
}

// loadConflicts runs a load that has conflicts, and returns their keys.
func loadConflicts(p *clitest.Place, args ...string) (keys []string) {
	p.T.Helper()
	r := p.Try(append([]string{"load", "B", "--json"}, args...)...)
	require.Equal(p.T, cli.StatusConflict, r.Status, r.Err)
	var result loadDocument
	require.NoError(p.T, json.Unmarshal([]byte(r.Out), &result))
	for _, c := range result.Conflicts {
		require.Contains(p.T, r.Err, "\n  "+c.Key+": "+c.Reason)
		keys = append(keys, c.Key)
	}
	return keys
}

func TestLoadEdited(t *testing.T) {
	for history, conflicts := range map[int][]string{1: {"b", "c", "d", "late"}, 5: {"b", "d", "late"}} {
		withColors(t, history, func(t *testing.T, p *clitest.Place) {
			edited := recolor(p.KV("export", "B").Out, "abd") + `{"key":"new","value":"blue"}` + "\n" + `{"key":"late","value":"blue"}`
			edited = strings.Replace(edited, `"key":"e","operation":"PUT"`, `"key":"e","operation":"DELETE"`, 1)
			edited = regexp.MustCompile(`(DELETE.*),"value":"red"`).ReplaceAllString(edited, "$1")
			file := clitest.TempFile(t, "edited.jsonl", edited)
			p.KV("put", "B", "b", "green")
			p.KV("put", "B", "c", "green")
			p.KV("del", "B", "d", "-f")
			p.KV("put", "B", "late", "green")

			before := p.Values()
			require.Equal(t, conflicts, loadConflicts(p, file, "--edited", "--dry-run"))
			require.Equal(t, before, p.Values())
			require.Equal(t, conflicts, loadConflicts(p, file, "--edited"))
			require.Equal(t, "a,blue b,green c,green late,green new,blue", p.Values())
		})
	}
}

func TestLoadWithOriginal(t *testing.T) {
	for _, format := range []string{"", "csv", "json", "jsonl", "env"} {
		withColors(t, 1, func(t *testing.T, p *clitest.Place) {
			export := p.KV("export", "B", "--format="+format).Out
			edited := regexp.MustCompile(`(?m)^(.*"d"|d[,=]).*\n`).ReplaceAllString(recolor(export, "ab"), "")
			args := []string{clitest.TempFile(t, "edited", edited), "--original", clitest.TempFile(t, "original", export)}
			p.KV("put", "B", "b", "green")
			p.KV("put", "B", "c", "green")
			p.KV("put", "B", "late", "green")

			require.Equal(t, []string{"b"}, loadConflicts(p, args...), format)
			require.Equal(t, "a,blue b,green c,green d,red e,red late,green", p.Values(), format)
			require.Equal(t, []string{"b"}, loadConflicts(p, append(args, "--delete")...), format)
			require.Equal(t, "a,blue b,green c,green e,red late,green", p.Values(), format)
		})
	}
}

// A bucket that is repaired in a directory gets revision numbers that its origin also assigns.
func TestLoadRepairedCopy(t *testing.T) {
	for _, history := range []int{1, 5} {
		withColors(t, history, func(t *testing.T, p *clitest.Place) {
			backup, _ := p.BackUp("B")
			work := clitest.NewDirectory(t)
			work.Restore("B", backup)
			work.KV("put", "B", "b", "blue")
			work.KV("put", "B", "a", "blue")
			work.KV("del", "B", "e", "-f")
			repaired := clitest.TempFile(t, "repaired.jsonl", work.KV("export", "B").Out)
			p.KV("put", "B", "b", "green") // the same key and revision as in the copy
			p.KV("put", "B", "c", "green")

			require.Subset(t, loadConflicts(p, repaired, "--edited", "--dry-run"), []string{"b"})
			require.Equal(t, []string{"b"}, loadConflicts(p, repaired, "--original", backup))
			require.Equal(t, "a,blue b,green c,green d,red", p.Values())
		})
	}
}

// Expiry in the repaired copy is not an edit, although the origin has renewed the key.
func TestLoadIgnoresExpiry(t *testing.T) {
	p := clitest.NewDirectory(t)
	p.KV("add", "B")
	p.KV("put", "B", "lease", "renewed")
	const line = `{"revision":7,"key":"color","operation":"PUT","value":"red"}` + "\n"
	original := clitest.TempFile(t, "original", line+`{"revision":8,"key":"lease","operation":"PUT","deadline":"2001-01-01","value":"old"}`)
	for _, edited := range []string{line, line + `{"revision":9,"key":"lease","operation":"PURGE"}`} {
		p.KV("load", "B", clitest.TempFile(t, "edited", edited), "--original", original, "--delete")
		require.Equal(t, "lease,renewed", p.Values())
	}
}

// Of several concurrent loads with different edits, each key gets exactly one.
func TestConcurrentLoadsOfEdits(t *testing.T) {
	const keys, loads = 300, 3
	p := clitest.NewServer(t)
	p.KV("add", "B", "--history", "5", "--storage", "memory")
	var variables strings.Builder
	for i := range keys {
		fmt.Fprintf(&variables, "k%d=red\n", i)
	}
	p.KV("load", "B", clitest.TempFile(t, "keys.env", variables.String()))
	export := p.KV("export", "B").Out
	var results [loads]loadDocument
	var commands sync.WaitGroup
	for i := range loads {
		file := clitest.TempFile(t, "edited", strings.ReplaceAll(export, `"red"`, fmt.Sprintf(`"%d"`, i)))
		commands.Go(func() {
			r := p.Try("load", "B", file, "--edited", "--json")
			assert.NoError(t, json.Unmarshal([]byte(r.Out), &results[i]), r.Err)
		})
	}
	commands.Wait()
	written := 0
	for _, r := range results {
		require.Equal(t, keys, r.Written+len(r.Conflicts))
		written += r.Written
	}
	require.Equal(t, keys, written)
}

func TestLoadEditedRejectsUnsafeInput(t *testing.T) {
	p := clitest.NewDirectory(t)
	p.KV("add", "B", "--history", "5")
	p.KV("put", "B", "a", "older")
	p.KV("put", "B", "a", "red")
	export := p.KV("export", "B").Out
	whole := clitest.TempFile(t, "whole", export)
	truncated := clitest.TempFile(t, "truncated", strings.Join(strings.SplitAfter(export, "\n")[:2], ""))
	for want, args := range map[string][]string{
		"the file has no revisions":    {clitest.TempFile(t, "b.csv", "key,value\na,blue\n"), "--edited"},
		"the export is truncated":      {truncated, "--original", whole},
		"truncated: the export is":     {whole, "--original", truncated},
		"--delete needs --original":    {whole, "--edited", "--delete"},
		"cannot be used together":      {whole, "--edited", "--ttl", "1h"},
		"line 2: the revision, a time": {clitest.TempFile(t, "time", strings.Replace(export, `"created":"`, `"created":"x`, 1)), "--edited"},
	} {
		r := p.Try(append([]string{"load", "B"}, args...)...)
		require.NotZero(t, r.Status, want)
		require.Contains(t, r.Err, want)
		require.Equal(t, "a,red", p.Values())
	}
}

func TestPlainLoadReportsOverwrittenKeys(t *testing.T) {
	withColors(t, 1, func(t *testing.T, p *clitest.Place) {
		file := clitest.TempFile(t, "edited", recolor(p.KV("export", "B").Out, "a"))
		p.KV("put", "B", "b", "green")
		require.Contains(t, p.KV("load", "B", file).Err, "overwrites newer revisions than the file has, of 1 key (b)")
	})
}

func TestLoadEditedAttributes(t *testing.T) {
	clitest.InBothPlaces(t, func(t *testing.T, p *clitest.Place) {
		edited := regexp.MustCompile(`"deadline":"[^"]*",`).ReplaceAllString(p.KV("export", "B").Out, "")
		edited = strings.Replace(edited, `"bob"]},"value"`, `"eve"]},"value"`, 1)
		require.Contains(t, p.KV("load", "B", clitest.TempFile(t, "edited", edited), "--edited").Err, "Loaded 2 keys")
		require.NotContains(t, p.KV("get", "B", "deadline", "--json").Out, "expires")
		require.Contains(t, p.KV("get", "B", "headers", "--json").Out, "eve")
	})
}
