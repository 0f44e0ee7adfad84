package base_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

// compiledFunctions returns how many functions of package btree the compiler generates for a package.
func compiledFunctions(t *testing.T, dir string) (n int) {
	testsize.SkipIfQuick(t)
	testsize.SkipIfShort(t, "compiles the library, with the caches of the go command")
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs the go command")
	}
	assembly, err := exec.Command("go", "build", "-gcflags=-S", dir).CombinedOutput()
	require.NoError(t, err, "%s", assembly)
	require.Contains(t, string(assembly), ".Use STEXT")
	for line := range strings.Lines(string(assembly)) {
		if strings.HasPrefix(line, "github.com/google/btree.") && strings.Contains(line, " STEXT") {
			n++
		}
	}
	return n
}

func TestImporterCompilesNoBTree(t *testing.T) {
	require.Zero(t, compiledFunctions(t, "./sorted/testdata/user"), "a field or a method below package kv has the type of a B-tree")
}

// If this fails, either the count is wrong, or the compiler has made package sorted unnecessary.
func TestImporterCompilesAnExposedBTree(t *testing.T) {
	require.Positive(t, compiledFunctions(t, "./sorted/testdata/exposed"))
}
