package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
)

// tutorialDirectory is the working directory that the tutorial shows.
const tutorialDirectory = "/srv/shop"

// The program and the commands of the tutorial print the output that the page shows.
func TestTutorial(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil || runtime.GOOS == "windows" {
		t.Skip("the commands need bash on Unix")
	}
	source, script, want := parseTutorial(documents(t)["docs/tutorial.md"])
	require.NotEmpty(t, want)
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)

	file := filepath.Join(dir, "main.go")
	require.NoError(t, os.WriteFile(file, []byte(source), 0o600))
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(dir, "shop"), file).CombinedOutput()
	require.NoError(t, err, "%s", out)

	shell := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", script)
	shell.Dir = dir
	shell.Env = append(shell.Environ(), "KV_DIR=unused", cli.EnvServer+"=", "TZ=UTC", "GORACE=atexit_sleep_ms=0")
	out, err = shell.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, masked(want), masked(strings.ReplaceAll(string(out), dir, tutorialDirectory)))
}

// parseTutorial returns the Go program of the page, its commands as one script, and the output of
// that script. It omits the blocks that set up a module, because "go mod tidy" needs the network.
// The test builds the program with the dependencies of this module instead.
func parseTutorial(page string) (source, script, output string) {
	const separator = "next block\n" // ties each output to its commands
	for _, block := range fencedBlock.FindAllStringSubmatch(page, -1) {
		switch language, text := block[1], block[2]; {
		case language == "go":
			source += text
		case language == "text":
			output += text
		case !strings.Contains(text, "go mod "):
			script += "echo " + separator + text
			output += separator
		}
	}
	return source, script, output
}
