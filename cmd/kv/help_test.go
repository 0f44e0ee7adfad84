package main

import (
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
