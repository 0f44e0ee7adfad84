package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// A result is the exit status and the output of a command line.
type result struct {
	status   int
	out, err string
}

// runIn runs a command line in this process with a directory and standard input.
func runIn(t *testing.T, dir, in string, args ...string) result {
	t.Helper()
	var out, err bytes.Buffer
	screen := &ui.Screen{In: strings.NewReader(in), Out: bufio.NewWriter(&out), Err: &err}
	status := run(t.Context(), append([]string{"--dir", dir}, args...), screen)
	return result{status, out.String(), err.String()}
}

// done runs a command line that has to succeed.
func done(t *testing.T, dir, in string, args ...string) string {
	t.Helper()
	r := runIn(t, dir, in, args...)
	require.Zero(t, r.status, "%q: %s", args, r.err)
	return r.out
}

func TestExitStatus(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, "", "add", "Bucket1")
	done(t, dir, "", "put", "Bucket1", "Key1", "Value1")
	for _, c := range []struct {
		args []string
		want int
	}{
		{[]string{"get", "Bucket1", "Key1"}, statusDone},
		{[]string{"diff", "Bucket1", "Key1", "1", "1"}, statusDone},
		{[]string{"ls", "Bucket1", "nothing"}, statusDone},
		{[]string{"--help"}, statusDone},
		{[]string{"get", "Bucket1", "Key2"}, statusNotFound},
		{[]string{"create", "Bucket1", "Key1", "Value1"}, statusConflict},
		{[]string{"update", "Bucket1", "Key1", "Value1", "7"}, statusConflict},
		{[]string{"add", "Bucket1", "--history", "2"}, statusConflict},
		{[]string{"del", "Bucket1"}, statusFailed},
		{[]string{"get", "Bucket2", "Key1"}, statusNotFound},
		{[]string{}, statusDone},
		{[]string{"got"}, statusUsage},
		{[]string{"get", "Bucket1"}, statusUsage},
		{[]string{"get", "Bucket1", "Key1", "Key2"}, statusUsage},
		{[]string{"get", "Bucket1", "Key1", "--revision", "first"}, statusUsage},
		{[]string{"get", "Bucket1", "Key1", "--at", "0"}, statusNotFound},
		{[]string{"get", "Bucket1", "Key1", "--at", "9"}, statusNotFound},
		{[]string{"get", "Bucket1", "Key1", "--revision", "0"}, statusFailed},
		{[]string{"--dir", "", "del", "Bucket1", "--force"}, statusUsage},
		{[]string{"ls", "Bucket1", "Key*"}, statusUsage},
		{[]string{"watch", "Bucket1", "Key*"}, statusUsage},
		{[]string{"get", "Bucket1", "Key1", "--raw", "--json"}, statusUsage},
		{[]string{"watch", "Bucket1", "--history", "--updates"}, statusUsage},
		{[]string{"update", "Bucket1", "Key1", "Value1", "first"}, statusUsage},
		{[]string{"add", "Bucket1", "--ttl", "soon"}, statusUsage},
	} {
		r := runIn(t, dir, "", c.args...)
		require.Equal(t, c.want, r.status, "%q: %s", c.args, r.err)
		if c.want != statusDone {
			require.Empty(t, r.out, "%q: errors go to standard error", c.args)
			require.NotEmpty(t, r.err, "%q", c.args)
		}
	}
}

// Commands that only read change no byte of the directory, and no modification time.
func TestReadingChangesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, "", "add", "Bucket1", "--history", "5")
	for _, value := range []string{"Value1", "Value2", "\xff\x00"} {
		done(t, dir, value, "put", "Bucket1", "Key1")
	}
	done(t, dir, "", "del", "Bucket1", "Key1", "--force")
	done(t, dir, "", "put", "Bucket1", "Key2", "Value1")
	done(t, dir, "", "create", "Bucket1", "lease", "node-1", "--ttl", "1ms")
	before, err := directoryText(dir)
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
		require.NotEmpty(t, done(t, dir, "", args...), "%q", args)
		after, err := directoryText(dir)
		require.NoError(t, err)
		require.Equal(t, before, after, "%q", args)
	}
}

// Every command has an example, and a script that tests it.
func TestCommands(t *testing.T) {
	root := newRoot(newApp(t.Context(), nil, &ui.Screen{Out: bufio.NewWriter(&bytes.Buffer{})}))
	require.NotEmpty(t, root.Commands())
	for _, cmd := range root.Commands() {
		name := cmd.Name()
		require.FileExists(t, filepath.Join("testdata", "script", name+".txtar"))
		require.Contains(t, cmd.Example, "kv "+name)
	}
}

// After an interruption it is known what was written.
func TestInterrupted(t *testing.T) {
	a := newApp(t.Context(), nil, nil)
	require.Equal(t, "interrupted", a.message(fmt.Errorf("load: %w", context.Canceled)))
	require.Equal(t, "interrupted\nWritten before: 3 keys", a.message(fmt.Errorf("load: %w%s3 keys", context.Canceled, writtenBefore)))
}

// A script can tell whether the change that it waits for has come.
func TestWatchOnceInterrupted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, "", "add", "B")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	screen := &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: io.Discard}
	require.Equal(t, statusDone, run(ctx, []string{"--dir", dir, "watch", "B"}, screen))
	require.Equal(t, statusFailed, run(ctx, []string{"--dir", dir, "watch", "B", "--once"}, screen))
}

// A person who mistypes a key sees similar ones.
func TestSimilarKeys(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, "", "add", "B")
	for _, key := range []string{"color", "colors.red", "size"} {
		done(t, dir, "", "put", "B", key, "1")
	}
	for key, want := range map[string]string{
		"col": "Similar keys: color, colors.red\n", "COLOR": "Similar keys: color\n", "none": "Keys in B: color, colors.red, size",
	} {
		var err bytes.Buffer
		screen := &ui.Screen{In: strings.NewReader(""), Out: bufio.NewWriter(io.Discard), Err: &err, ErrTerminal: true}
		require.Equal(t, statusNotFound, run(t.Context(), []string{"--dir", dir, "get", "B", key}, screen))
		require.Contains(t, err.String(), want)
	}
}

func TestProgressOnATerminal(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, "", "add", "Bucket1")
	for _, args := range [][]string{{"verify"}, {"backup", filepath.Join(t.TempDir(), "backup")}} {
		var out, err bytes.Buffer
		screen := &ui.Screen{In: strings.NewReader(""), Out: bufio.NewWriter(&out), Err: &err, ErrTerminal: true}
		require.Zero(t, run(t.Context(), append([]string{"--dir", dir}, args...), screen), "%q", args)
		require.Contains(t, err.String(), args[0]+" ")
	}
}
