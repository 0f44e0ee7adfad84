package deadlines

import (
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// RequireRows fails the test unless the table has exactly the rows with these names.
func (table Table) RequireRows(t *testing.T, names ...[]string) {
	t.Helper()
	require.ElementsMatch(t, slices.Concat(names...), slices.Collect(maps.Keys(table)),
		"list A has the calls that take a context, and list B the rows of the table")
}

// Exported returns the names of the exported functions and methods that take a context, in the
// package in a directory. It reads the source, because reflection would miss a new type.
func Exported(t *testing.T, dir string) (names []string) {
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	require.NoError(t, err)
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || !f.Name.IsExported() || !slices.ContainsFunc(f.Type.Params.List, isContext) {
				continue
			}
			if f.Recv == nil {
				names = append(names, f.Name.Name)
			} else if receiver := namesIn(f.Recv.List[0].Type)[0]; token.IsExported(receiver) {
				names = append(names, receiver+"."+f.Name.Name)
			}
		}
	}
	return names
}

func isContext(param *ast.Field) bool {
	_, isQualified := param.Type.(*ast.SelectorExpr)
	return isQualified && slices.Equal(namesIn(param.Type), []string{"context", "Context"})
}

// namesIn returns the identifiers in a type. Package go/types could print it, but takes seconds to compile.
func namesIn(t ast.Expr) (names []string) {
	for node := range ast.Preorder(t) {
		if id, ok := node.(*ast.Ident); ok {
			names = append(names, id.Name)
		}
	}
	return names
}

// Methods returns the names of the methods of T that take a context. It is for the interfaces that
// a package implements with unexported types.
func Methods[T any]() (names []string) {
	t := reflect.TypeFor[T]()
	_, typeName, _ := strings.Cut(t.String(), ".")
	for m := range t.Methods() {
		if slices.Contains(slices.Collect(m.Type.Ins()), reflect.TypeFor[context.Context]()) {
			names = append(names, bareName(typeName)+"."+m.Name)
		}
	}
	return names
}

// bareName returns the name of a type without type parameters.
func bareName(name string) string {
	name, _, _ = strings.Cut(name, "[")
	return name
}
