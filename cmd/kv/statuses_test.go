package main

import (
	"bufio"
	"bytes"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func TestExitStatus(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "Bucket1")
	clitest.Done(t, dir, "", "put", "Bucket1", "Key1", "Value1")
	for _, c := range []struct {
		args []string
		want int
	}{
		{[]string{"get", "Bucket1", "Key1"}, cli.StatusDone},
		{[]string{"diff", "Bucket1", "Key1", "1", "1"}, cli.StatusDone},
		{[]string{"ls", "Bucket1", "nothing"}, cli.StatusDone},
		{[]string{"--help"}, cli.StatusDone},
		{[]string{"get", "Bucket1", "Key2"}, cli.StatusNotFound},
		{[]string{"create", "Bucket1", "Key1", "Value1"}, cli.StatusConflict},
		{[]string{"update", "Bucket1", "Key1", "Value1", "7"}, cli.StatusConflict},
		{[]string{"add", "Bucket1", "--history", "2"}, cli.StatusConflict},
		{[]string{"del", "Bucket1"}, cli.StatusFailed},
		{[]string{"get", "Bucket2", "Key1"}, cli.StatusNotFound},
		{[]string{}, cli.StatusDone},
		{[]string{"got"}, cli.StatusUsage},
		{[]string{"get", "Bucket1"}, cli.StatusUsage},
		{[]string{"get", "Bucket1", "Key1", "Key2"}, cli.StatusUsage},
		{[]string{"get", "Bucket1", "Key1", "--revision", "first"}, cli.StatusUsage},
		{[]string{"get", "Bucket1", "Key1", "--at", "0"}, cli.StatusNotFound},
		{[]string{"get", "Bucket1", "Key1", "--at", "9"}, cli.StatusNotFound},
		{[]string{"get", "Bucket1", "Key1", "--revision", "0"}, cli.StatusFailed},
		{[]string{"--dir", "", "del", "Bucket1", "--force"}, cli.StatusUsage},
		{[]string{"ls", "Bucket1", "Key*"}, cli.StatusUsage},
		{[]string{"watch", "Bucket1", "Key*"}, cli.StatusUsage},
		{[]string{"get", "Bucket1", "Key1", "--raw", "--json"}, cli.StatusUsage},
		{[]string{"watch", "Bucket1", "--history", "--updates"}, cli.StatusUsage},
		{[]string{"update", "Bucket1", "Key1", "Value1", "first"}, cli.StatusUsage},
		{[]string{"add", "Bucket1", "--ttl", "soon"}, cli.StatusUsage},
	} {
		r := clitest.RunIn(t, dir, "", c.args...)
		require.Equal(t, c.want, r.Status, "%q: %s", c.args, r.Err)
		if c.want != cli.StatusDone {
			require.Empty(t, r.Out, "%q: errors go to standard error", c.args)
			require.NotEmpty(t, r.Err, "%q", c.args)
		}
	}
}

// Commands that only read change no byte of the directory, and no modification time.
func TestReadingChangesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "Bucket1", "--history", "5")
	for _, value := range []string{"Value1", "Value2", "\xff\x00"} {
		clitest.Done(t, dir, value, "put", "Bucket1", "Key1")
	}
	clitest.Done(t, dir, "", "del", "Bucket1", "Key1", "--force")
	clitest.Done(t, dir, "", "put", "Bucket1", "Key2", "Value1")
	clitest.Done(t, dir, "", "create", "Bucket1", "lease", "node-1", "--ttl", "1ms")
	before, err := clitest.DirectoryText(dir)
	require.NoError(t, err)
	for _, args := range [][]string{
		{"get", "Bucket1", "Key1", "--revision", "2"},
		{"get", "Bucket1", "Key1", "--at", "3"},
		{"get", "Bucket1", "Key1", "--revision", "3", "--raw"},
		{"history", "Bucket1", "Key1"},
		{"info", "Bucket1"},
		{"ls"},
		{"ls", "Bucket1", "--verbose", "--display-value"},
		{"ls", "Bucket1", "--at", "2"},
		{"diff", "Bucket1", "Key1", "1", "2"},
		{"verify"},
		{"export", "Bucket1"},
		{"backup", "-"},
		{"repair", t.TempDir()},
	} {
		require.NotEmpty(t, clitest.Done(t, dir, "", args...), "%q", args)
		after, err := clitest.DirectoryText(dir)
		require.NoError(t, err)
		require.Equal(t, before, after, "%q", args)
	}
}

// A person who mistypes a key sees similar ones.
func TestSimilarKeys(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "B")
	for _, key := range []string{"color", "colors.red", "size"} {
		clitest.Done(t, dir, "", "put", "B", key, "1")
	}
	for key, want := range map[string]string{
		"col": "Similar keys: color, colors.red\n", "COLOR": "Similar keys: color\n", "none": "Keys in B: color, colors.red, size",
	} {
		var err bytes.Buffer
		screen := &ui.Screen{In: strings.NewReader(""), Out: bufio.NewWriter(io.Discard), Err: &err, ErrTerminal: true}
		require.Equal(t, cli.StatusNotFound, clitest.Run(t.Context(), []string{"--dir", dir, "get", "B", key}, screen))
		require.Contains(t, err.String(), want)
	}
}

func TestProgressOnATerminal(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "Bucket1")
	for _, args := range [][]string{{"verify"}, {"backup", filepath.Join(t.TempDir(), "backup")}} {
		var out, err bytes.Buffer
		screen := &ui.Screen{In: strings.NewReader(""), Out: bufio.NewWriter(&out), Err: &err, ErrTerminal: true}
		require.Zero(t, clitest.Run(t.Context(), append([]string{"--dir", dir}, args...), screen), "%q", args)
		require.Contains(t, err.String(), args[0]+" ")
	}
}
