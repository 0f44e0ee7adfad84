package internal

import (
	"go/build"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const module = "github.com/revkv/kv"

// layers is the table of README.md. The empty name is package kv.
var layers = []string{"base", "filelog", "engine", "disk", "database", "seam", "", "outer", "testkit", "proof"}

func TestImportsPointDownwards(t *testing.T) {
	require.NoError(t, filepath.WalkDir(".", func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() || dir == "." {
			return err
		}
		if entry.Name() == "testdata" {
			return fs.SkipDir
		}
		own, _, _ := strings.Cut(filepath.ToSlash(dir), "/")
		require.Contains(t, layers, own)
		pkg, _ := build.ImportDir(dir, 0) // a layer need not be a package
		for _, path := range pkg.Imports {
			below, isInternal := strings.CutPrefix(path, module+"/internal/")
			layer, _, _ := strings.Cut(below, "/")
			if path == module {
				layer = ""
			} else if !isInternal {
				continue
			}
			isDown := slices.Index(layers, layer) <= slices.Index(layers, own) && (own != "disk" || layer != "engine")
			assert.True(t, isDown, "%s imports %s", dir, path)
		}
		return nil
	}))
}
