package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestHelpListsServerFlagsLast(t *testing.T) {
	for _, args := range [][]string{{"help"}, {"help", "get"}, {"put", "--help"}} {
		common, server, found := strings.Cut(clitest.Done(t, t.TempDir(), "", args...), "\nServer Flags:\n")
		require.True(t, found, args)
		for _, flag := range []string{"--dir directory", "--wait time", "-h, --help"} {
			assert.Contains(t, common, flag)
			assert.NotContains(t, server, flag)
		}
		for _, flag := range []string{"--server address", "--timeout time", "--tlsca file"} {
			assert.Contains(t, server, flag)
			assert.NotContains(t, common, flag)
		}
	}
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
