package seam

import (
	"go/build"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// packageRow matches a row of internal/README.md, and captures its package and its two marks.
var packageRow = regexp.MustCompile("(?m)^\\| \\[`([\\w/]+)`\\].*\\|( yes)? \\|( yes)? \\|\r?$")

func TestReadmeMarksEveryPackage(t *testing.T) {
	readme, err := fs.ReadFile(tree, "internal/README.md")
	require.NoError(t, err)
	var listed []string
	for _, row := range packageRow.FindAllStringSubmatch(string(readme), -1) {
		name, markedFrozen, markedRoot := row[1], row[2] != "", row[3] != ""
		listed = append(listed, name)
		pkg, err := build.ImportDir(filepath.Join("..", name), 0)
		require.NoError(t, err)
		assert.Equal(t, slices.Contains(frozen, name), markedFrozen, "%s is frozen", name)
		assert.Equal(t, slices.Contains(pkg.Imports, "github.com/revkv/kv"), markedRoot, "%s imports the root", name)
	}
	entries, err := fs.ReadDir(tree, "internal")
	require.NoError(t, err)
	for _, entry := range entries {
		if entry.IsDir() {
			assert.Contains(t, listed, entry.Name())
		}
	}
}
