package main

import (
	"bufio"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/clitest/allcommands"
	"github.com/revkv/kv/cmd/kv/internal/dispatch"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// Only package main and its counterpart for tests import a subject. So no subject reaches another,
// even through a shared package. The test parses the files, to cover all platforms.
func TestOnlyTheProgramImportsSubjects(t *testing.T) {
	const (
		module   = "github.com/revkv/kv/cmd/kv/"
		subjects = "internal/commands/"
		forTests = "internal/clitest/allcommands"
	)
	allowed := 0
	for file, imports := range importsBelow(t, "internal") {
		for _, imported := range imports {
			dir := strings.TrimPrefix(imported, module)
			switch {
			case dir == forTests:
				assert.Equal(t, "main_test.go", path.Base(file), "%s imports all subjects", file)
			case !strings.HasPrefix(dir, subjects):
			case path.Dir(file) == forTests:
				allowed++
			default:
				assert.Equal(t, dir, path.Dir(file), "%s imports a subject: move what it needs to a shared package", file)
			}
		}
	}
	require.NotZero(t, allowed, "the subjects are not in %s", subjects)
}

// importsBelow returns the imports of each Go file below a directory.
func importsBelow(t *testing.T, dir string) map[string][]string {
	imports := map[string][]string{}
	err := fs.WalkDir(os.DirFS("."), dir, func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range file.Imports {
			imports[name] = append(imports[name], strings.Trim(spec.Path.Value, `"`))
		}
		return nil
	})
	require.NoError(t, err)
	return imports
}

func TestSubjectsAreTestedWithAllCommands(t *testing.T) {
	namesOf := func(p dispatch.Program) (names []string) {
		for _, cmd := range p.Tree().Commands() {
			names = append(names, cmd.Name())
		}
		return names
	}
	require.Equal(t, namesOf(program), namesOf(allcommands.Program))
}

// Every command has an example, and a script that tests it.
func TestCommands(t *testing.T) {
	root := program.Tree()
	require.NotEmpty(t, root.Commands())
	for _, cmd := range root.Commands() {
		name := cmd.Name()
		require.FileExists(t, filepath.Join("testdata", "script", name+".txtar"))
		require.Contains(t, cmd.Example, "kv "+name)
	}
}

// Every help text fits a usual terminal.
func TestHelpFits(t *testing.T) {
	for line := range strings.Lines(about) {
		require.LessOrEqual(t, len(strings.TrimRight(line, "\n")), dispatch.HelpWidth, line)
	}
	for _, cmd := range program.Tree().Commands() {
		for line := range strings.Lines(clitest.Done(t, t.TempDir(), "", "help", cmd.Name())) {
			require.LessOrEqual(t, len([]rune(strings.TrimRight(line, "\n"))), dispatch.HelpWidth, line)
		}
		require.NotEmpty(t, cmd.GroupID)
	}
}

// The main help names each topic, which fits a usual terminal and is not a command.
func TestHelpTopics(t *testing.T) {
	_, list, found := strings.Cut(about, "also has the topics")
	require.True(t, found)
	for name, text := range program.AllTopics() {
		require.Contains(t, list, name)
		shown := clitest.Done(t, t.TempDir(), "", "help", name)
		require.Equal(t, strings.TrimSpace(text), strings.TrimSpace(shown))
		for line := range strings.Lines(text) {
			require.LessOrEqual(t, len(strings.TrimRight(line, "\n")), dispatch.HelpWidth, line)
		}
		screen := &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: io.Discard}
		require.Equal(t, cli.StatusUsage, clitest.Run(t.Context(), []string{name, "Bucket1"}, screen))
	}
}
