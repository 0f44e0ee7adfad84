package natsgo_test

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

var clientPackages = []string{"github.com/nats-io/nats.go", "github.com/nats-io/nats.go/jetstream"}

// Any release of nats.go may add a method to an interface. A type then still compiles only if it
// embeds that interface. If the embedded value is nil, the compiler no longer reports a missing method,
// so this test does.
func TestImplementationsEmbedInterfaces(t *testing.T) {
	users := usersOfClient(t, testsize.Pick("../../...", "work"))
	paths := slices.Clone(clientPackages)
	for _, p := range users {
		paths = append(paths, p.Imports...)
	}
	slices.Sort(paths)
	files := token.NewFileSet()
	config := types.Config{Importer: importerFor(t, files, slices.Compact(paths)...), IgnoreFuncBodies: true}
	interfaces := interfacesOfClient(t, config.Importer)

	complete := map[string]bool{}
	for _, p := range users {
		for _, declared := range typesIn(p.check(t, files, &config)) {
			for _, wanted := range interfaces {
				methods := wanted.Type().Underlying().(*types.Interface)
				if types.Implements(types.NewPointer(declared.Type()), methods) {
					assert.True(t, embeds(declared.Type(), methods), "%s must embed %s", declared.Type(), wanted.Type())
					complete[declared.Pkg().Name()+"."+declared.Name()] = declaresAll(declared.Type(), methods)
				}
			}
		}
	}
	for _, name := range []string{
		"adapter.manager", "adapter.Bucket", "adapter.keyLister", "adapter.nameLister", "adapter.statusLister",
		"message.Entry", "watch.keyWatcher", "replica.relay", "natskv.Replica", "natskv.gatedLister",
	} {
		assert.True(t, complete[name], "%s leaves a method to a nil interface", name)
	}
}

// A listedPackage is a result of go list.
type listedPackage struct {
	ImportPath, Dir  string
	GoFiles, Imports []string
}

// usersOfClient returns the packages that match a pattern and import nats.go.
func usersOfClient(t *testing.T, pattern string) (users []listedPackage) {
	for list := json.NewDecoder(strings.NewReader(goList(t, "-json=ImportPath,Dir,GoFiles,Imports", pattern))); list.More(); {
		var p listedPackage
		require.NoError(t, list.Decode(&p))
		if slices.ContainsFunc(p.Imports, func(path string) bool { return slices.Contains(clientPackages, path) }) {
			users = append(users, p)
		}
	}
	return users
}

// check type-checks the source of a package, because its compiled form lacks unexported types.
func (p listedPackage) check(t *testing.T, files *token.FileSet, config *types.Config) *types.Package {
	var syntax []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		syntax = append(syntax, file)
	}
	checked, err := config.Check(p.ImportPath, files, syntax, nil)
	require.NoError(t, err)
	return checked
}

func typesIn(p *types.Package) (declared []*types.TypeName) {
	for _, name := range p.Scope().Names() {
		if o, ok := p.Scope().Lookup(name).(*types.TypeName); ok {
			declared = append(declared, o)
		}
	}
	return declared
}

// interfacesOfClient omits the hooks with one method, such as InProcessConnProvider. The client's
// users implement those, including nats-server, so they cannot grow.
func interfacesOfClient(t *testing.T, importer types.Importer) (interfaces []*types.TypeName) {
	for _, path := range clientPackages {
		p, err := importer.Import(path)
		require.NoError(t, err)
		for _, o := range typesIn(p) {
			if methods, ok := o.Type().Underlying().(*types.Interface); ok && o.Exported() && methods.NumMethods() > 1 {
				interfaces = append(interfaces, o)
			}
		}
	}
	return interfaces
}

// embeds reports whether a type embeds an interface, at any depth.
func embeds(t types.Type, wanted *types.Interface) bool {
	switch t := t.Underlying().(type) {
	case *types.Interface:
		return types.Implements(t, wanted)
	case *types.Pointer:
		return embeds(t.Elem(), wanted)
	case *types.Struct:
		for field := range t.Fields() {
			if field.Embedded() && embeds(field.Type(), wanted) {
				return true
			}
		}
	}
	return false
}

// declaresAll reports whether a type takes no method of an interface from an embedded field.
func declaresAll(t types.Type, wanted *types.Interface) bool {
	for method := range wanted.Methods() {
		if _, path, _ := types.LookupFieldOrMethod(t, true, method.Pkg(), method.Name()); len(path) != 1 {
			return false
		}
	}
	return true
}
