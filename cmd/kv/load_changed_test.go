package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
)

// A command writes only the lines that it has checked, and deletes nothing unless it has written all.
func TestFileThatChangesWhileItIsWritten(t *testing.T) {
	t.Parallel()
	const rows = 6 * maxBatchWrites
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
			changed := make(chan error, 1)
			firstWrite, err := p.conn.Subscribe("$KV.B.>", func(*nats.Msg) { changed <- rewriteFile(path, fileChanges[change](lines)) })
			require.NoError(t, err)
			require.NoError(t, firstWrite.AutoUnsubscribe(1))
			require.NoError(t, p.conn.Flush())

			r := p.try(append(command, path)...)
			require.NotContains(t, r.err, "Nothing was written")
			require.NoError(t, <-changed)
			values := p.values()
			written := strings.Count(values, "k.")
			require.Equal(t, written, strings.Count(values, value))
			if r.status == 0 { // the change came too late
				require.Equal(t, rows, written)
				return
			}
			require.Contains(t, r.err, errFileChanged.Error()+writtenBefore+strings.TrimSuffix(count(written, "key"), "keys"))
			require.Contains(t, values, "other,kept")
		})
	}
}

func TestLoadNeedsNoTemporaryDirectory(t *testing.T) {
	p := newDirectory(t)
	p.kv("add", "B")
	path := tempFile(t, "rows.csv", "key,value\na,"+strings.Repeat("x", 3*stableChunk)+"\n")
	t.Setenv("TMPDIR", os.DevNull)
	require.Contains(t, p.kv("load", "B", path).err, "Loaded 1 key")
}

func TestLoadThatDeletesFirstFinishesIfItsFileChanges(t *testing.T) {
	t.Parallel()
	rows := func(prefix string) string {
		text := []byte("key,value\n")
		for i := range 1000 {
			text = fmt.Appendf(text, "%s.%d,%0600d\n", prefix, i, i)
		}
		return tempFile(t, "rows.csv", string(text))
	}
	for _, evicts := range []string{"--evict=false", "--evict"} {
		p := newServer(t)
		p.kv("add", "B", "--max-bucket-size", "900KB", evicts)
		p.kv("load", "B", rows("old"))
		path := rows("new")
		changed := make(chan error, 1)
		firstWrite, err := p.conn.Subscribe("$KV.B.>", func(*nats.Msg) { changed <- rewriteFile(path, nil) })
		require.NoError(t, err)
		require.NoError(t, firstWrite.AutoUnsubscribe(1))
		require.NoError(t, p.conn.Flush())
		require.Contains(t, p.kv("load", "B", path, "--delete").err, "Loaded 1,000 keys")
		require.NoError(t, <-changed)
	}
}
