package natskv_test

import (
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

// Package internal/base/sorted of the root module explains why.
func TestImporterCompilesNoBTree(t *testing.T) {
	testsize.SkipIfShort(t, "compiles natskv, with the caches of the go command")
	assembly, err := exec.CommandContext(t.Context(), "go", "build", "-gcflags=-S", "./testdata/importer").CombinedOutput()
	require.NoError(t, err, "%s", assembly)
	require.Contains(t, string(assembly), ".Use STEXT")
	functions := regexp.MustCompile(`(?m)^github\.com/google/btree\..* STEXT`).FindAll(assembly, -1)
	require.Zero(t, len(functions), "a field or a method below package natskv has the type of a B-tree")
}
