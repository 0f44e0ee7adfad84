package kv_test

import (
	"bytes"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The README begins with a program and with what it prints. The compiler and the test runner see both as Example.
func TestReadmeProgramIsTheExample(t *testing.T) {
	program := parseGo(t, "program of README.md", blocksOf(t, "README.md", "go")[0])
	example, output := splitOutput(t, body(t, parseGo(t, "example_test.go", nil), "Example"))
	require.Equal(t, example, body(t, program, "main"))
	require.Equal(t, output, string(blocksOf(t, "README.md", "text")[0]))
	require.Equal(t, packagesUsed(program.file), packagesImported(t, program.file), "imports of the program")
}

// The pieces of Go in other documents are pieces of examples.
func TestSnippetsAreFromExamples(t *testing.T) {
	files, err := filepath.Glob("example*_test.go")
	require.NoError(t, err)
	files = append(files, "kvhttp/example_test.go", "typed/typed_test.go", "typed/map_test.go", "textkey/textkey_test.go")
	var examples []byte
	for _, name := range files {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		examples = append(examples, text...)
	}
	var snippets [][]byte
	for _, name := range []string{"docs/migrating.md", "docs/guide.md", "docs/directory.md", "docs/following.md"} {
		snippets = append(snippets, blocksOf(t, name, "go")...)
	}
	for _, snippet := range snippets {
		found := strings.Contains(withoutIndent(examples), withoutIndent(snippet))
		require.True(t, found, "in no example:\n%s", snippet)
	}
}

// withoutIndent returns the lines of a text without the blanks around them.
func withoutIndent(text []byte) string {
	var s strings.Builder
	for line := range strings.Lines(string(text)) {
		s.WriteString(strings.TrimSpace(line) + "\n")
	}
	return s.String()
}

// Links to files of the project lead somewhere.
func TestLinks(t *testing.T) {
	documents, err := filepath.Glob("*.md")
	require.NoError(t, err)
	pages, err := filepath.Glob("docs/*.md")
	require.NoError(t, err)
	documents = append(documents, pages...)
	for _, name := range documents {
		text := regexp.MustCompile("(?ms)^```.*?^```$").ReplaceAll(document(t, name), nil)
		for _, link := range regexp.MustCompile(`\]\(([^)#:]+)(#[^)]*)?\)`).FindAllSubmatch(text, -1) {
			_, err := os.Stat(filepath.Join(filepath.Dir(name), string(link[1])))
			require.NoError(t, err, name)
		}
	}
}

// The lines in the comment of Export are those that the example prints.
func TestExportCommentIsTheExample(t *testing.T) {
	source, err := os.ReadFile("export.go")
	require.NoError(t, err)
	_, output := splitOutput(t, body(t, parseGo(t, "example_test.go", nil), "ExampleDB_Import"))
	comment := "//\t" + strings.ReplaceAll(strings.TrimSuffix(output, "\n"), "\n", "\n//\t") + "\n//\n"
	require.Contains(t, string(source), comment)
}

func document(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
}

// blocksOf returns the blocks of code of a document in a language.
func blocksOf(t *testing.T, name, language string) [][]byte {
	t.Helper()
	var blocks [][]byte
	for _, match := range regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```$").FindAllSubmatch(document(t, name), -1) {
		blocks = append(blocks, match[1])
	}
	require.NotEmpty(t, blocks)
	return blocks
}

// A source is a parsed file and its text.
type source struct {
	set  *token.FileSet
	file *ast.File
	text []byte
}

// parseGo parses a Go file, or a text in its place.
func parseGo(t *testing.T, name string, text []byte) source {
	t.Helper()
	if text == nil {
		var err error
		text, err = os.ReadFile(name)
		require.NoError(t, err)
	}
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, name, text, parser.ParseComments)
	require.NoError(t, err)
	return source{set, file, text}
}

// body returns the text between the braces of a function, comments included.
func body(t *testing.T, s source, function string) string {
	t.Helper()
	for _, decl := range s.file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Name.Name == function && f.Recv == nil {
			from, to := s.set.Position(f.Body.Lbrace).Offset, s.set.Position(f.Body.Rbrace).Offset
			formatted, err := format.Source(s.text[from+1 : to])
			require.NoError(t, err)
			return strings.TrimSpace(string(formatted))
		}
	}
	t.Fatalf("no function %s", function)
	return ""
}

// splitOutput cuts the body of an example from its output.
func splitOutput(t *testing.T, body string) (code, output string) {
	t.Helper()
	code, comment, found := strings.Cut(body, "// Output:\n")
	require.True(t, found)
	for line := range strings.Lines(comment) {
		output += strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(line), "//"), " ") + "\n"
	}
	return strings.TrimSpace(code), output
}

// packagesUsed returns the names before a dot that the file does not declare.
func packagesUsed(file *ast.File) []string {
	unresolved := map[*ast.Ident]bool{}
	for _, name := range file.Unresolved {
		unresolved[name] = true
	}
	var used []string
	ast.Inspect(file, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if name, ok := s.X.(*ast.Ident); ok && unresolved[name] {
				used = append(used, name.Name)
			}
		}
		return true
	})
	slices.Sort(used)
	return slices.Compact(used)
}

// packagesImported returns the names of the packages that the file imports.
func packagesImported(t *testing.T, file *ast.File) []string {
	t.Helper()
	var imported []string
	for _, spec := range file.Imports {
		require.Nil(t, spec.Name)
		p, err := strconv.Unquote(spec.Path.Value)
		require.NoError(t, err)
		imported = append(imported, path.Base(p))
	}
	slices.Sort(imported)
	return imported
}
