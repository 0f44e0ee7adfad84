package main

import (
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// A directory can be written by a program that checks nothing. No command shows a control character of
// it, whether or not it is a terminal that reads the output.
func TestHostileDirectory(t *testing.T) {
	const escape = "\x1b[2J\u009b2J"
	dir := filepath.Join(t.TempDir(), "buckets")
	backend, err := filestore.Open(dir, filestore.Options{})
	require.NoError(t, err)
	config := `{"bucket":"Bucket1","history":5,"description":"\u001b[2J\u009b2J","metadata":{"\u001b[2J":"\u001b[2J"}}`
	log, err := backend.Create("Bucket1", []byte(config))
	require.NoError(t, err)
	require.NoError(t, log.Append([]store.Record{
		{Revision: 1, Operation: store.Put, Key: "key" + escape, Value: []byte("value" + escape)},
		{Revision: 2, Operation: store.Put, Key: "key" + escape, Value: []byte("two" + escape)},
	}, nil))
	require.NoError(t, log.Close())
	require.NoError(t, backend.Close())
	for _, args := range [][]string{
		{"ls"}, {"ls", "--json"}, {"ls", "Bucket1"}, {"ls", "Bucket1", "--verbose", "--display-value"},
		{"ls", "Bucket1", "--json"}, {"ls", "Bucket1", "--at", "1"}, {"info", "Bucket1"}, {"info", "Bucket1", "--json"},
		{"export", "Bucket1"}, {"verify"}, {"verify", "--json"}, {"get", "Bucket1", "key" + escape},
		{"history", "Bucket1", "key" + escape}, {"__complete", "get", "Bucket1", ""}, {escape}, {"edit", "Bucket1", "--history", "2"},
	} {
		r := clitest.RunIn(t, dir, "", args...)
		require.NotEmpty(t, r.Out+r.Err, "%q", args)
		at := strings.IndexFunc(r.Out+r.Err, func(c rune) bool { return unicode.IsControl(c) && c != '\n' && c != '\t' })
		require.Negative(t, at, "%q: %q", args, r.Out+r.Err)
	}
}
