package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/proxy"
)

// firstWrite is how a write to bucket B begins on a connection.
const firstWrite = "PUB $KV.B."

// rewritingAt returns the place of a server behind a proxy. That rewrites a file before it delivers
// the first request with a text.
func (p *place) rewritingAt(text, name string, content []byte) *place {
	var once sync.Once
	link := proxy.NewSwitch(p.t)
	link.EditRequests = func(chunk []byte) []byte {
		if bytes.Contains(chunk, []byte(text)) {
			once.Do(func() { assert.NoError(p.t, rewriteFile(name, content)) })
		}
		return chunk
	}
	link.Forward(p.conn.ConnectedAddr())
	return &place{t: p.t, flags: []string{"--server", link.URL(), "--timeout", "1m"}}
}

// A command writes only the lines that it has checked, and deletes nothing unless it has written
// all.
func TestFileThatChangesWhileItIsWritten(t *testing.T) {
	t.Parallel()
	const rows = 6 * maxBatchWrites // the command reads two batches and a chunk ahead
	value := strings.Repeat("e", 200)
	var lines []byte
	for i := range rows {
		lines = fmt.Appendf(lines, `{"key":"k.%04d","value":"%s"}`+"\n", i, value)
	}
	original := tempFile(t, "original.jsonl", `{"key":"other","value":"kept"}`+"\n")
	for change, command := range map[string][]string{
		"emptied":   {"load", "B", "--delete"},
		"rewritten": {"load", "B", "--delete"},
		"reordered": {"load", "B", "--delete", "--original", original},
		"truncated": {"import", "--into", "B"},
	} {
		t.Run(change, func(t *testing.T) {
			p := newServer(t)
			p.kv("add", "B")
			p.kv("put", "B", "other", "kept")
			path := tempFile(t, "rows.jsonl", string(lines))

			r := p.rewritingAt(firstWrite, path, fileChanges[change](lines)).try(append(command, path)...)
			require.Equal(t, 1, r.status)
			values := p.values()
			written := strings.Count(values, "k.")
			require.Equal(t, written, strings.Count(values, value))
			require.Contains(t, r.err, errFileChanged.Error()+writtenBefore+strings.TrimSuffix(count(written, "key"), "keys"))
			require.Contains(t, values, "other,kept")
		})
	}
}

// wideTable returns a table of 600 KB, whose keys have a prefix.
func wideTable(t *testing.T, prefix string) string {
	text := []byte("key,value\n")
	for i := range 1000 {
		text = fmt.Appendf(text, "%s.%d,%0600d\n", prefix, i, i)
	}
	return tempFile(t, "rows.csv", string(text))
}

func TestLoadThatDeletesFirstFinishesIfAFileChanges(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"", "--evict", "--original"} {
		p := newServer(t)
		p.kv("add", "B", "--max-bucket-size", "950KB", fmt.Sprint("--evict=", flag == "--evict"))
		old, changing := wideTable(t, "old"), wideTable(t, "new")
		p.kv("load", "B", old)
		load := []string{"load", "B", changing, "--delete"}
		if flag == "--original" {
			load = append(load, flag, old)
			changing = old
		}
		const firstDeletion = firstWrite + "old."
		require.Contains(t, p.rewritingAt(firstDeletion, changing, nil).kv(load...).err, "Loaded 1,000 keys into bucket B, deleted 1000")
	}
}

func TestLoadDeletesNothingIfAFileChangesBeforeTheBucketIsFull(t *testing.T) {
	t.Parallel()
	p := newServer(t)
	p.kv("add", "B", "--max-bucket-size", "950KB")
	p.kv("load", "B", wideTable(t, "old"))
	changing := wideTable(t, "new")
	r := p.rewritingAt(firstWrite, changing, nil).try("load", "B", changing, "--delete")
	require.Equal(t, 1, r.status)
	values := p.values()
	require.Contains(t, r.err, errFileChanged.Error()+writtenBefore+count(strings.Count(values, "new."), "key"))
	require.Equal(t, 1000, strings.Count(values, "old."))
}

func TestLoadNeedsNoTemporaryDirectory(t *testing.T) {
	p := newDirectory(t)
	p.kv("add", "B", "--max-bucket-size", "950KB")
	files := []string{wideTable(t, "old"), wideTable(t, "new")}
	t.Setenv("TMPDIR", os.DevNull)
	for _, file := range files {
		require.Contains(t, p.kv("load", "B", file, "--delete").err, "Loaded 1,000 keys")
	}
}

func TestRevertFromAnArchiveThatIsRewritten(t *testing.T) {
	t.Parallel()
	archiveOf := func(value string) (name string, content []byte) {
		p := newDirectory(t)
		p.kv("add", "B")
		p.kv("put", "B", "a", value)
		name = filepath.Join(t.TempDir(), "backup.tar")
		p.kv("backup", name)
		content, err := os.ReadFile(name)
		require.NoError(t, err)
		return name, content
	}
	name, same := archiveOf("old")
	p := newServer(t)
	p.kv("add", "B")
	p.kv("put", "B", "a", "bad")
	revert := []string{"revert", "B", ">", "--from", name, "--force"}

	p.rewritingAt("CONNECT", name, same).kv(revert...)
	require.Equal(t, "a,old", p.values())

	p.kv("put", "B", "a", "bad")
	require.Contains(t, p.rewritingAt("CONNECT", name, same[:len(same)/4]).try(revert...).err, errFileChanged.Error())
	require.Equal(t, "a,bad", p.values())
}

func TestLoadOfAFileThatIsCompletedLaterDeletesNothing(t *testing.T) {
	t.Parallel()
	original := tempFile(t, "original.csv", "key,value\nother,kept\n")
	for _, c := range []struct {
		end, added string
		flags      []string
		status     int
	}{
		{"", "2\n", nil, 1},
		{"", "2\n", []string{"--original", original}, 1},
		{"\n", "other,kept\n", nil, 1},
		{"\n", "other,kept\n", []string{"--original", original}, 1},
		{"\n", "other,kept\n", []string{"--lines", "1-1000"}, 1},
		{"", "2\n", []string{"--lines", "1-2"}, 1},
		{"", "\nb,2\n", []string{"--prefix", "p."}, 0}, // there is nothing to delete
		{"\n", "b,2\n", []string{"--prefix", "p."}, 0},
	} {
		p := newServer(t)
		p.kv("add", "B")
		p.kv("put", "B", "other", "kept")
		text := "key,value\na,1" + c.end
		path := tempFile(t, "rows.csv", text)
		r := p.rewritingAt(firstWrite, path, []byte(text+c.added)).try(append([]string{"load", "B", path, "--delete"}, c.flags...)...)
		require.Equal(t, c.status, r.status, r.err)
		require.Equal(t, c.status == 0, strings.Contains(r.err, outdatedNote))
		require.Contains(t, p.values(), "other")
	}
}

func TestAppendedRowsStopOnlyTheDeletionOfTheirKeys(t *testing.T) {
	t.Parallel()
	encode := func(name, text string) []byte {
		if !strings.HasSuffix(name, ".gz") {
			return []byte(text)
		}
		var member bytes.Buffer
		w := gzip.NewWriter(&member)
		_, err := w.Write([]byte(text))
		require.NoError(t, errors.Join(err, w.Close()))
		return member.Bytes()
	}
	const table = "key,value\na,1\n"
	original := tempFile(t, "original.csv", "key,value\nother,kept\n")
	p := newServer(t)
	p.kv("add", "B")
	for _, c := range []struct {
		name, text, added string
		stops             bool
	}{
		{"a.csv", table, "\n", false},
		{"a.csv", table, "new,2\na,3\n", false},
		{"a.csv", table, "new,2\nother,3\n", true},
		{"a.csv", table, `other,"cut`, true},
		{"a.csv.gz", table, "new,2\n", false},
		{"a.csv.gz", table, "other,2\n", true},
		{"a.yaml", "a: 1\n", "# done\n", false},
		{"a.yaml", "a: 1\n", "other: 2\nb: \"cut", true},
	} {
		for _, flags := range [][]string{nil, {"--original", original}} {
			p.kv("load", "B", original, "--delete")
			content := encode(c.name, c.text)
			path := tempFile(t, c.name, string(content))
			grown := append(content, encode(c.name, c.added)...)
			r := p.rewritingAt(firstWrite, path, grown).try(append([]string{"load", "B", path, "--delete"}, flags...)...)
			if c.stops {
				require.Contains(t, r.err, errUnfinishedFile.Error(), c)
				require.Contains(t, p.values(), "other,kept", c)
				continue
			}
			require.Contains(t, r.err, outdatedNote, c)
			require.Contains(t, r.err, "the file has grown during the load", c)
			require.Equal(t, "a,1", p.values(), c)
		}
	}
}

func TestLargerFileWithOtherRowsDeletesNothing(t *testing.T) {
	t.Parallel()
	const text, firstListing = "key,value\na,1", "CONSUMER.CREATE"
	for changed, want := range map[string]error{text + "2\n": errUnfinishedFile, "value,key\n1,a\n2,other\n": errFileChanged} {
		p := newServer(t)
		p.kv("add", "B", "--evict", "--max-bucket-size", "1MiB") // which deletes first
		p.kv("put", "B", "other", "kept")
		path := tempFile(t, "rows.csv", text)
		require.Contains(t, p.rewritingAt(firstListing, path, []byte(changed)).try("load", "B", path, "--delete").err, want.Error())
		require.Equal(t, "other,kept", p.values())
	}
}

func TestLineThatDeletesDoesNotHideTheGrowthOfItsFile(t *testing.T) {
	t.Parallel()
	p := newServer(t)
	p.kv("add", "B")
	p.kv("put", "B", "a", "1")
	p.kv("put", "B", "other", "kept")
	original := tempFile(t, "original.jsonl", p.kv("export", "B").out)
	text := `{"key":"a","revision":1,"operation":"DELETE"}` + "\n" + `{"key":"new","value":"1"}` + "\n"
	path := tempFile(t, "edited.jsonl", text)
	grown := []byte(text + `{"key":"other","value":"kept"}` + "\n")
	r := p.rewritingAt(firstWrite, path, grown).try("load", "B", path, "--original", original, "--delete")
	require.Contains(t, r.err, "the file is still being written")
	require.Contains(t, p.values(), "other,kept")
}
