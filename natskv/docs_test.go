package natskv_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// readPage returns a page of the manual, which is outside of this module.
func readPage(t *testing.T, name string) string {
	t.Helper()
	if _, err := os.Stat("../docs"); errors.Is(err, fs.ErrNotExist) {
		t.Skip("the module is not in its repository")
	}
	return readFile(t, filepath.Join("../docs", name))
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

// The page on testing for contributors names only tests that exist.
func TestManualNamesTests(t *testing.T) {
	var tests string
	for _, pattern := range []string{"*_test.go", "natstest/*_test.go", "natstest/cluster/*_test.go", "internal/*/*_test.go", "internal/*/*/*_test.go"} {
		files, err := filepath.Glob(pattern)
		require.NoError(t, err)
		for _, name := range files {
			tests += readFile(t, name)
		}
	}
	_, section, _ := strings.Cut(readPage(t, "internals/testing.md"), "\n## Compatibility with NATS\n")
	section, _, found := strings.Cut(section, "\n#")
	require.True(t, found)
	named := regexp.MustCompile("`(Test\\w+)`").FindAllStringSubmatch(section, -1)
	require.NotEmpty(t, named)
	for _, name := range named {
		assert.True(t, strings.Contains(tests, "\nfunc "+name[1]+"("), "there is no %s", name[1])
	}
}
