package database

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const (
	exportHeader = `{"format":"revkv-export","version":1,"config":{"bucket":"a","history":2},"newest":9}`
	exportPut    = `{"revision":4,"key":"k","operation":"PUT","created":"2026-01-02T15:04:05Z","value":"v"}`
	exportPurge  = `{"revision":5,"key":"k","operation":"PURGE","created":"2026-01-02T15:04:06Z"}`
	exportEnd    = `{"records":1}`
)

func export(lines ...string) *strings.Reader { return strings.NewReader(strings.Join(lines, "\n")) }

func TestImportIsDurable(t *testing.T) {
	disk := crashfs.New()
	_, err := openIn(t, disk).Import(t.Context(), "renamed", export(exportHeader, exportPut, exportEnd))
	require.NoError(t, err)

	b := load(t, openIn(t, disk.Strict()), "renamed")
	require.Equal(t, Config{Bucket: "renamed", History: 2}, *b.Config())
	require.True(t, b.IsCopied())
	require.Equal(t, "v", get(t, b, "k"))
	require.EqualValues(t, 9, b.engine.Published())
}

func TestFailedImportLeavesNothing(t *testing.T) {
	for reason, lines := range map[string][]string{
		`"": line 1: import bucket "a b": invalid name`:            {strings.Replace(exportHeader, `"a"`, `"a b"`, 1), exportEnd},
		`"": line 1: import bucket "a": invalid config`:            {strings.Replace(exportHeader, `:2}`, `:200}`, 1), exportEnd},
		`"a": line 3: key "k" has revisions before a purge marker`: {exportHeader, exportPut, exportPurge, exportEnd},
		`"a": line 3: `: {exportHeader, exportPut},
	} {
		db := openIn(t, crashfs.New())
		_, err := db.Import(t.Context(), "", export(lines...))
		require.ErrorIs(t, err, errInvalidImport)
		require.ErrorContains(t, err, reason)
		require.Empty(t, storedNames(t, db))
	}
}
