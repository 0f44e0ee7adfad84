package internal

import (
	"go/build"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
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

// imported has the internal packages that the command and natskv import, not counting their tests.
// Each ties another module to the inside of this one. Before you add one, see whether the API or a
// door of package seam serves, or whether the code belongs in the layer outer.
var imported = map[string][]string{
	"cmd/kv": {
		"base/duration", "base/header", "base/shell", "base/subject", "base/sysfile",
		"engine/rewrite", "engine/rule", // rules without state, which hold on a server too
		"disk",             // opens a temporary directory with keys
		"disk/crypt",       // encrypts temporary files, and reads encrypted copies
		"disk/dirlock",     // empties an unwritten directory before a restore
		"disk/format",      // recognizes the files of a directory
		"database/catalog", // reads the settings of a copy without opening it
		"database/compare", // says why a rollback omits a key
		"database/jsonl",   // reads exports for a server
		"seam",
		"outer/inside", "outer/jsonstring", "outer/natsstore", "outer/onserver", "outer/repository",
		"outer/share", "outer/undo",
		"testkit/apitest", "testkit/proxy", // only in package clitest
	},
	"natskv": {
		"base/ctxsync", "base/duration", "base/header", "base/jsonedit", "base/keylock", "base/metrics",
		"base/shrink", "base/subject", "base/sysfile",
		"engine", "engine/follow", // replicas and clusters feed an engine, and commit its proposals
		"engine/rule",
		"engine/shred",    // the marks of shreds travel in the backup of a stream
		"engine/timeline", // faults appear in the log of a failed test
		"disk",            // opens the cache of a cluster with keys
		"disk/crypt",      // encrypts that cache, and temporary files
		"disk/format",     // tells a cache from a database
		"database/jsonl",  // the backups of a server are imported as exports
		"seam",
		"outer/inside", "outer/natsstore", "outer/onserver", "outer/share",
		"testkit/proxy", // only in the module natstest
	},
}

func TestOtherModulesImportOnlyListedPackages(t *testing.T) {
	for dir, listed := range imported {
		t.Run(dir, func(t *testing.T) {
			root := filepath.Join("..", dir)
			if _, err := os.Stat(root); err != nil {
				t.Skip("needs the repository: a downloaded module lacks the others")
			}
			importers := internalImports(t, root)
			for name, files := range importers {
				assert.True(t, slices.Contains(listed, name), "internal/%s is not listed, but imported by %s", name, files)
			}
			for _, name := range listed {
				assert.NotEmpty(t, importers[name], "internal/%s is no longer imported: remove it from the list", name)
			}
		})
	}
}

// internalImports returns the files below a directory that import each internal package of the root
// module. It reads the files of all platforms, but no tests.
func internalImports(t *testing.T, root string) map[string][]string {
	importers := map[string][]string{}
	require.NoError(t, filepath.WalkDir(root, func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.Name() == "testdata" || entry.Name() == "node_modules" {
			return fs.SkipDir
		}
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return nil
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range parsed.Imports {
			if name, ok := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module+"/internal/"); ok {
				importers[name] = append(importers[name], file)
			}
		}
		return nil
	}))
	return importers
}
