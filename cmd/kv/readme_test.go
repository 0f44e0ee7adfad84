package main

import (
	"bufio"
	"bytes"
	"flag"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

var update = flag.Bool("update", false, "update the output of the console sessions in the documents")

// sessions matches the console sessions in a page.
var sessions = regexp.MustCompile("(?s)(```console\n)(.*?)(```)")

// connects matches a command that uses the network. It belongs in an sh block: see documentedMain.
var connects = regexp.MustCompile(` (-s|--server|--context|serve|ui)\b`)

func TestSessions(t *testing.T) {
	for page, text := range documents(t) {
		if sessions.MatchString(text) {
			t.Run(page, func(t *testing.T) { checkSessions(t, filepath.Join(repository, page)) })
		}
	}
}

// checkSessions runs each session of a page in a new directory, and compares the output.
func checkSessions(t *testing.T, name string) {
	file, err := filepath.Abs(name)
	require.NoError(t, err)
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	page := string(data)
	require.NotEmpty(t, sessions.FindString(page))
	recorded := sessions.ReplaceAllStringFunc(page, func(session string) string {
		t.Chdir(t.TempDir())
		parts := sessions.FindStringSubmatch(session)
		return parts[1] + record(t, parts[2]) + parts[3]
	})
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(recorded), 0o666))
		return
	}
	require.Equal(t, masked(page), masked(recorded))
}

// readmeDirectory is the directory that the pages show.
const readmeDirectory = "/home/you/.local/share/kv"

// record runs the commands of a session and returns them with their output. The answer to each question
// is yes.
func record(t *testing.T, session string) string {
	var both bytes.Buffer
	dir := filepath.Join(t.TempDir(), "buckets")
	t.Setenv("KV_DIR", dir)
	for line := range strings.Lines(session) {
		command, ok := strings.CutPrefix(line, "$ kv")
		if !ok {
			continue
		}
		require.NotRegexp(t, connects, command)
		both.WriteString(line)
		screen := &ui.Screen{In: io.TeeReader(strings.NewReader("y\n"), &both), InTerminal: true, Out: bufio.NewWriter(&both), Err: &both}
		clitest.Run(t.Context(), clitest.Words(command), screen)
		both.WriteString("\n")
	}
	return strings.TrimSpace(strings.ReplaceAll(both.String(), dir, readmeDirectory)) + "\n"
}
