// These tests need package go/types, which no other test compiles, and a plain go test would skip
// them anyway. The scripts in .ci set the tag.

//go:build typecheck

package index

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

const indexPackage = "github.com/revkv/kv/internal/engine/index"

// linksVersions are the files that may compare addresses. They see only planned and linked versions,
// under the lock, or compare with the tombstone.
var linksVersions = []string{
	"apply.go", "change.go", "copies.go", "evict.go", "follow.go", "hashtable.go", "packed.go", "piles.go", "revision_log.go",
}

// A packed version has several addresses, so == would be wrong only in a large bucket.
func TestVersionsAreNotComparedByAddress(t *testing.T) {
	testsize.SkipUnlessFull(t) // it compiles all modules
	packages := listPackages(t, "work")
	var found []string
	for _, p := range packages {
		if p.ImportPath != indexPackage && !slices.Contains(p.Deps, indexPackage) {
			continue
		}
		for _, at := range comparisonsIn(t, p, packages) {
			if p.ImportPath != indexPackage || !slices.Contains(linksVersions, filepath.Base(at.Filename)) {
				found = append(found, at.String())
			}
		}
	}
	require.Empty(t, found, "use Version.Is, or the revision as the key of a map")
}

func TestEachKindOfComparisonIsFound(t *testing.T) {
	testsize.SkipIfQuick(t)
	testsize.SkipIfShort(t, "runs the go command")
	packages := listPackages(t, "./testdata/compares")
	var lines []int
	for _, at := range comparisonsIn(t, packages[indexPackage+"/testdata/compares"], packages) {
		lines = append(lines, at.Line)
	}
	require.Equal(t, []int{13, 14, 15, 16, 17, 18}, lines)
}

type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles, Deps           []string
}

// listPackages returns the compiled packages of a pattern and their dependencies, by path.
func listPackages(t *testing.T, pattern string) map[string]listedPackage {
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs the go command")
	}
	list := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles,Deps", pattern)
	list.Stderr = os.Stderr
	output, err := list.Output()
	require.NoError(t, err)
	packages := map[string]listedPackage{}
	for decoder := json.NewDecoder(bytes.NewReader(output)); decoder.More(); {
		var p listedPackage
		require.NoError(t, decoder.Decode(&p))
		packages[p.ImportPath] = p
	}
	return packages
}

// comparisonsIn returns where a package compares the addresses of versions, in ascending order.
func comparisonsIn(t *testing.T, p listedPackage, packages map[string]listedPackage) (found []token.Position) {
	positions := token.NewFileSet()
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		files = append(files, file)
	}
	openExport := func(path string) (io.ReadCloser, error) { return os.Open(packages[path].Export) }
	config := types.Config{Importer: importer.ForCompiler(positions, "gc", openExport)}
	info := &types.Info{
		Types:     map[ast.Expr]types.TypeAndValue{},
		Uses:      map[*ast.Ident]types.Object{},
		Instances: map[*ast.Ident]types.Instance{},
	}
	_, err := config.Check(p.ImportPath, positions, files, info)
	require.NoError(t, err)
	for _, file := range files {
		for node := range ast.Preorder(file) {
			if comparesVersions(node, info) {
				found = append(found, positions.Position(node.Pos()))
			}
		}
	}
	return found
}

func comparesVersions(node ast.Node, info *types.Info) bool {
	switch n := node.(type) {
	case *ast.BinaryExpr:
		withNil := info.Types[n.X].IsNil() || info.Types[n.Y].IsNil()
		return (n.Op == token.EQL || n.Op == token.NEQ) && !withNil && hasVersion(info.TypeOf(n.X))
	case *ast.SwitchStmt:
		return n.Tag != nil && hasVersion(info.TypeOf(n.Tag))
	case *ast.MapType:
		return hasVersion(info.TypeOf(n.Key))
	case *ast.Ident: // such as slices.Contains
		instance, ok := info.Instances[n]
		if !ok {
			return false
		}
		parameters := info.Uses[n].Type().(interface{ TypeParams() *types.TypeParamList }).TypeParams()
		for i := range parameters.Len() {
			if types.Comparable(parameters.At(i)) && hasVersion(instance.TypeArgs.At(i)) {
				return true
			}
		}
	}
	return false
}

// hasVersion reports whether == on a type compares the address of a version.
func hasVersion(t types.Type) bool {
	switch u := t.Underlying().(type) {
	case *types.Pointer:
		return fmt.Sprint(types.Unalias(u.Elem())) == indexPackage+".Version"
	case *types.Array:
		return hasVersion(u.Elem())
	case *types.Struct:
		for field := range u.Fields() {
			if hasVersion(field.Type()) {
				return true
			}
		}
	}
	return false
}
