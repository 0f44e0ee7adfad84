package main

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
)

// withColors runs a test on a bucket whose keys a to e are red, in a directory and on a server.
func withColors(t *testing.T, history int, test func(t *testing.T, p *place)) {
	for name, create := range map[string]func(*testing.T) *place{"directory": newDirectory, "server": newServer} {
		t.Run(fmt.Sprint(name, " with history ", history), func(t *testing.T) {
			p := create(t)
			p.kv("add", "B", "--history", strconv.Itoa(history))
			for _, key := range strings.Fields("a b c d e") {
				p.kv("put", "B", key, "red")
			}
			test(t, p)
		})
	}
}

// values returns the keys and values of bucket B, as in "a,red b,blue".
func (p *place) values() string {
	return strings.Join(strings.Fields(p.kv("export", "B", "--format", "csv").out)[1:], " ")
}

// recolor replaces red with blue in the lines of some keys.
func recolor(export, keys string) string {
	return regexp.MustCompile(`(?m)((?:^|")[`+keys+`][",=].*)red`).ReplaceAllString(export, "${1}blue")
}

// loadConflicts runs a load that has conflicts, and returns their keys.
func (p *place) loadConflicts(args ...string) (keys []string) {
	p.t.Helper()
	r := p.try(append([]string{"load", "B", "--json"}, args...)...)
	require.Equal(p.t, statusConflict, r.status, r.err)
	var result loadDocument
	require.NoError(p.t, json.Unmarshal([]byte(r.out), &result))
	for _, c := range result.Conflicts {
		require.Contains(p.t, r.err, "\n  "+c.Key+": "+c.Reason)
		keys = append(keys, c.Key)
	}
	return keys
}

func TestLoadEdited(t *testing.T) {
	for history, conflicts := range map[int][]string{1: {"b", "c", "d", "late"}, 5: {"b", "d", "late"}} {
		withColors(t, history, func(t *testing.T, p *place) {
			edited := recolor(p.kv("export", "B").out, "abd") + `{"key":"new","value":"blue"}` + "\n" + `{"key":"late","value":"blue"}`
			edited = strings.Replace(edited, `"key":"e","operation":"PUT"`, `"key":"e","operation":"DELETE"`, 1)
			edited = regexp.MustCompile(`(DELETE.*),"value":"red"`).ReplaceAllString(edited, "$1")
			file := tempFile(t, "edited.jsonl", edited)
			p.kv("put", "B", "b", "green")
			p.kv("put", "B", "c", "green")
			p.kv("del", "B", "d", "-f")
			p.kv("put", "B", "late", "green")

			before := p.values()
			require.Equal(t, conflicts, p.loadConflicts(file, "--edited", "--dry-run"))
			require.Equal(t, before, p.values())
			require.Equal(t, conflicts, p.loadConflicts(file, "--edited"))
			require.Equal(t, "a,blue b,green c,green late,green new,blue", p.values())
		})
	}
}

func TestLoadWithOriginal(t *testing.T) {
	for _, format := range []string{"", "csv", "json", "jsonl", "env"} {
		withColors(t, 1, func(t *testing.T, p *place) {
			export := p.kv("export", "B", "--format="+format).out
			edited := regexp.MustCompile(`(?m)^(.*"d"|d[,=]).*\n`).ReplaceAllString(recolor(export, "ab"), "")
			args := []string{tempFile(t, "edited", edited), "--original", tempFile(t, "original", export)}
			p.kv("put", "B", "b", "green")
			p.kv("put", "B", "c", "green")
			p.kv("put", "B", "late", "green")

			require.Equal(t, []string{"b"}, p.loadConflicts(args...), format)
			require.Equal(t, "a,blue b,green c,green d,red e,red late,green", p.values(), format)
			require.Equal(t, []string{"b"}, p.loadConflicts(append(args, "--delete")...), format)
			require.Equal(t, "a,blue b,green c,green e,red late,green", p.values(), format)
		})
	}
}

// A bucket that is repaired in a directory gets revision numbers that its origin also assigns.
func TestLoadRepairedCopy(t *testing.T) {
	for _, history := range []int{1, 5} {
		withColors(t, history, func(t *testing.T, p *place) {
			backup, _ := p.backUp("B")
			work := newDirectory(t)
			work.restore("B", backup)
			work.kv("put", "B", "b", "blue")
			work.kv("put", "B", "a", "blue")
			work.kv("del", "B", "e", "-f")
			repaired := tempFile(t, "repaired.jsonl", work.kv("export", "B").out)
			p.kv("put", "B", "b", "green") // the same key and revision as in the copy
			p.kv("put", "B", "c", "green")

			require.Subset(t, p.loadConflicts(repaired, "--edited", "--dry-run"), []string{"b"})
			require.Equal(t, []string{"b"}, p.loadConflicts(repaired, "--original", backup))
			require.Equal(t, "a,blue b,green c,green d,red", p.values())
		})
	}
}

// Expiry in the repaired copy is not an edit, although the origin has renewed the key.
func TestLoadIgnoresExpiry(t *testing.T) {
	p := newDirectory(t)
	p.kv("add", "B")
	p.kv("put", "B", "lease", "renewed")
	const line = `{"revision":7,"key":"color","operation":"PUT","value":"red"}` + "\n"
	original := tempFile(t, "original", line+`{"revision":8,"key":"lease","operation":"PUT","deadline":"2001-01-01","value":"old"}`)
	for _, edited := range []string{line, line + `{"revision":9,"key":"lease","operation":"PURGE"}`} {
		p.kv("load", "B", tempFile(t, "edited", edited), "--original", original, "--delete")
		require.Equal(t, "lease,renewed", p.values())
	}
}

// Of several concurrent loads with different edits, each key gets exactly one.
func TestConcurrentLoadsOfEdits(t *testing.T) {
	const keys, loads = 300, 3
	p := newServer(t)
	p.kv("add", "B", "--history", "5", "--storage", "memory")
	var variables strings.Builder
	for i := range keys {
		fmt.Fprintf(&variables, "k%d=red\n", i)
	}
	p.kv("load", "B", tempFile(t, "keys.env", variables.String()))
	export := p.kv("export", "B").out
	var results [loads]loadDocument
	var commands sync.WaitGroup
	for i := range loads {
		file := tempFile(t, "edited", strings.ReplaceAll(export, `"red"`, fmt.Sprintf(`"%d"`, i)))
		commands.Go(func() {
			r := p.try("load", "B", file, "--edited", "--json")
			assert.NoError(t, json.Unmarshal([]byte(r.out), &results[i]), r.err)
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
	p := newDirectory(t)
	p.kv("add", "B", "--history", "5")
	p.kv("put", "B", "a", "older")
	p.kv("put", "B", "a", "red")
	export := p.kv("export", "B").out
	whole := tempFile(t, "whole", export)
	truncated := tempFile(t, "truncated", strings.Join(strings.SplitAfter(export, "\n")[:2], ""))
	for want, args := range map[string][]string{
		"the file has no revisions":    {tempFile(t, "b.csv", "key,value\na,blue\n"), "--edited"},
		"the export is truncated":      {truncated, "--original", whole},
		"truncated: the export is":     {whole, "--original", truncated},
		"--delete needs --original":    {whole, "--edited", "--delete"},
		"cannot be used together":      {whole, "--edited", "--ttl", "1h"},
		"line 2: the revision, a time": {tempFile(t, "time", strings.Replace(export, `"created":"`, `"created":"x`, 1)), "--edited"},
	} {
		r := p.try(append([]string{"load", "B"}, args...)...)
		require.NotZero(t, r.status, want)
		require.Contains(t, r.err, want)
		require.Equal(t, "a,red", p.values())
	}
}

func TestPlainLoadReportsOverwrittenKeys(t *testing.T) {
	withColors(t, 1, func(t *testing.T, p *place) {
		file := tempFile(t, "edited", recolor(p.kv("export", "B").out, "a"))
		p.kv("put", "B", "b", "green")
		require.Contains(t, p.kv("load", "B", file).err, "overwrites newer revisions than the file has, of 1 key (b)")
	})
}

func TestLoadEditedAttributes(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, p *place) {
		edited := regexp.MustCompile(`"deadline":"[^"]*",`).ReplaceAllString(p.kv("export", "B").out, "")
		edited = strings.Replace(edited, `"bob"]},"value"`, `"eve"]},"value"`, 1)
		require.Contains(t, p.kv("load", "B", tempFile(t, "edited", edited), "--edited").err, "Loaded 2 keys")
		require.NotContains(t, p.kv("get", "B", "deadline", "--json").out, "expires")
		require.Contains(t, p.kv("get", "B", "headers", "--json").out, "eve")
	})
}
