package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

var (
	directoryFlags = []string{"--dir directory", "--key-file file", "--wait time", "-h, --help"}
	serverFlags    = []string{"--server address", "--timeout time", "--tlsca file"}
)

func TestHelpListsServerFlagsLast(t *testing.T) {
	common, server, found := strings.Cut(clitest.Done(t, t.TempDir(), "", "help"), "\nServer Flags:\n")
	require.True(t, found)
	for _, flag := range directoryFlags {
		assert.Contains(t, common, flag)
		assert.NotContains(t, server, flag)
	}
	for _, flag := range serverFlags {
		assert.Contains(t, server, flag)
		assert.NotContains(t, common, flag)
	}
}

func TestHelpOfACommandOnlyRefersToServerFlags(t *testing.T) {
	for _, args := range [][]string{{"help", "get"}, {"put", "--help"}} {
		help := clitest.Done(t, t.TempDir(), "", args...)
		assert.Contains(t, help, `"kv help" lists --server and`)
		for _, flag := range directoryFlags {
			assert.Contains(t, help, flag)
		}
		for _, flag := range serverFlags {
			assert.NotContains(t, help, flag)
		}
	}
}

func TestHelpShowsSwitchesWithoutAValue(t *testing.T) {
	assert.NotContains(t, clitest.Done(t, t.TempDir(), "", "help"), "[=")
	help := clitest.Done(t, t.TempDir(), "", "help", "revert")
	assert.Regexp(t, `-f, --force +do not ask for confirmation\n`, help)
	assert.NotContains(t, help, "[=")
}

func TestHelpOfServeOmitsTheFlagsOfClients(t *testing.T) {
	help := clitest.Done(t, t.TempDir(), "", "help", "serve")
	assert.Contains(t, help, "--dir directory")
	assert.NotContains(t, help, "flags for a server")
}

// An interactive zsh, the shell of macOS, takes a comment for arguments, and rejects a wildcard that
// matches no file.
func TestExamplesCanBePastedIntoZsh(t *testing.T) {
	example := regexp.MustCompile(`(?m)^ +(?:.*\| )?kv [a-z].*`)
	quoted := regexp.MustCompile(`'[^']*'|"[^"]*"|\$\?`)
	checked := 0
	for _, cmd := range program.Tree().Commands() {
		for _, line := range example.FindAllString(clitest.Done(t, t.TempDir(), "", "help", cmd.Name()), -1) {
			if !strings.Contains(line, "[flags]") {
				assert.NotRegexp(t, ` #|[*?]|\S\[`, quoted.ReplaceAllString(line, "''"), cmd.Name())
				checked++
			}
		}
	}
	require.Greater(t, checked, 50)
}
