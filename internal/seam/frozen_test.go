package seam

import (
	"errors"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// frozen lists the internal packages that released versions of natskv, kvprom and the command
// import, in their code or their tests. Users can upgrade the root module alone, so these packages
// can never move. Do not add to the list: see "Internal packages" in CONTRIBUTING.md.
var frozen = []string{
	"apitest", "catalog", "ctxsync", "deadlines", "header", "index", "jsonl", "jsonstring",
	"keylock", "metrics", "mvcc", "onepass", "onserver", "proxy", "refill", "repository",
	"rule", "seam", "share", "shrink", "subject", "sysfile", "testsize",
}

// These modules have only tests, and nobody requires them. They may also import the models.
const (
	natstest = "natskv/natstest/"
	power    = "tests/power/"
)

var models = []string{"pastmodel", "proof", "reuse"}

var tree = os.DirFS("../..")

func TestFrozenPackagesExist(t *testing.T) {
	for _, name := range frozen {
		files, err := fs.Glob(tree, "internal/"+name+"/*.go")
		require.NoError(t, err)
		assert.NotEmpty(t, files, "released modules import internal/%s", name)
	}
}

func TestOtherModulesImportOnlyFrozenPackages(t *testing.T) {
	if _, err := fs.Stat(tree, "natskv"); errors.Is(err, fs.ErrNotExist) {
		t.Skip("a downloaded module does not contain the others")
	}
	check := func(file string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(file) != ".go" {
			return err
		}
		permitted := frozen
		if strings.HasPrefix(file, natstest) || strings.HasPrefix(file, power) {
			permitted = slices.Concat(frozen, models)
		}
		for _, name := range internalImports(t, file) {
			assert.True(t, slices.Contains(permitted, name), "%s would freeze internal/%s", file, name)
		}
		return nil
	}
	for _, module := range []string{"natskv", "cmd/kv", "kvprom", "bench", "examples/todo", "tests/power"} {
		require.NoError(t, fs.WalkDir(tree, module, check))
	}
}

// internalImports returns the internal packages of the root module that a file imports.
func internalImports(t *testing.T, file string) (names []string) {
	t.Helper()
	source, err := fs.ReadFile(tree, file)
	require.NoError(t, err)
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.ImportsOnly)
	require.NoError(t, err)
	for _, spec := range parsed.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		if name, ok := strings.CutPrefix(imported, "github.com/revkv/kv/internal/"); ok {
			names = append(names, name)
		}
	}
	return names
}
