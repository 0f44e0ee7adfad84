package cluster

import (
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

// This file shows that the tests can fail. It builds them again with go test -overlay, which inserts
// a statement into a function of natskv for each guard. The source tree is not changed.

var removeGuards = flag.Bool("guards", false, "run TestRemovedGuardsAreNoticed")

// A removal disables one guard.
type removal struct {
	guard     string
	pkg       string // below natskv/internal
	function  string
	statement string // runs first in the function
	test      string // must then report the violation
	violation error
}

var removals = []removal{
	{
		guard: "key-guard", pkg: "cluster", function: "delivery.send",
		statement: `for _, m := range d.messages {
			m.Header.Del("Nats-Expected-Last-Subject-Sequence")
			m.Header.Del("Nats-Expected-Last-Subject-Sequence-Subject")
		}`,
		test: "TestHistories/slow-member", violation: errNotSerializable,
	},
	{
		guard: "stream-guard", pkg: "cluster", function: "delivery.send",
		statement: `d.messages[0].Header.Del("Nats-Expected-Last-Sequence")`,
		test:      "TestHistories/slow-member", violation: errNotSerializable,
	},
	{
		guard: "tail", pkg: "replica", function: "applier.openHole", // the hole closes without a request
		statement: "a.mu.Lock(); a.holes.close(a.holes.received); a.mu.Unlock(); signal(a.offered)",
		test:      "TestHistories/overwrites", violation: errNotASnapshot,
	},
	{
		guard: "proof-of-absence", pkg: "cluster", function: "delivery.isAbsent", statement: "return true",
		test: "TestUnansweredCommit/forgotten-blind", violation: errNotAtMostOnce,
	},
	{
		guard: "limit-marker", pkg: "cluster", function: "delivery.verifyUnmarked", statement: "return nil",
		test: "TestLimitMarkerRemovesWriteInFlight", violation: errWriteLost,
	},
	{
		guard: "quorum-of-the-leader", pkg: "cluster", function: "groupOf", statement: "return onserver.Group{Replicas: 1}",
		test: "TestDeposedLeaderConfirmsNoRead/^isolated", violation: errNotSerializable,
	},
}

// switchFile is added to each changed package. A guard is removed if its name is an argument.
const switchFile = `package %s

import ("os"; "slices")

func isRemoved(guard string) bool { return slices.Contains(os.Args, guard) }
`

// findBody returns the file of a function, and the offset after the opening brace of its body. The
// texts of files are cached in sources.
func (r removal) findBody(t *testing.T, sources map[string]string) (file string, offset int) {
	dir, err := filepath.Abs(filepath.Join("../../internal/follow", r.pkg))
	require.NoError(t, err)
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	require.NoError(t, err)
	for _, file := range files {
		text, changed := sources[file]
		if !changed {
			data, err := os.ReadFile(file)
			require.NoError(t, err)
			text = string(data)
		}
		positions := token.NewFileSet()
		parsed, err := parser.ParseFile(positions, file, text, parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, declaration := range parsed.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok && nameOf(f) == r.function {
				sources[file] = text
				return file, positions.Position(f.Body.Lbrace).Offset + 1
			}
		}
	}
	require.Failf(t, "the guard has moved", "package %s has no function %s: update the removal of %s", r.pkg, r.function, r.guard)
	return "", 0
}

// nameOf returns the name of a function, or "type.method" for a method of a pointer.
func nameOf(f *ast.FuncDecl) string {
	if f.Recv != nil {
		if pointer, ok := f.Recv.List[0].Type.(*ast.StarExpr); ok {
			return fmt.Sprint(pointer.X, ".", f.Name)
		}
	}
	return f.Name.Name
}

// changedSources returns the files that differ from the source tree, by path.
func changedSources(t *testing.T) map[string]string {
	sources := map[string]string{}
	for _, r := range removals {
		file, offset := r.findBody(t, sources)
		text := sources[file]
		sources[file] = fmt.Sprintf("%s\nif isRemoved(%q) { %s }\n%s", text[:offset], r.guard, r.statement, text[offset:])
		sources[filepath.Join(filepath.Dir(file), "removed_guards.go")] = fmt.Sprintf(switchFile, r.pkg)
	}
	return sources
}

// buildWithSwitches returns the path of a test binary that can remove each guard.
func buildWithSwitches(t *testing.T) string {
	dir := t.TempDir()
	replacements := map[string]string{}
	for path, text := range changedSources(t) {
		replacements[path] = filepath.Join(dir, fmt.Sprint(len(replacements), ".go"))
		require.NoError(t, os.WriteFile(replacements[path], []byte(text), 0o666))
	}
	overlay, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "cluster.test.exe")
	data, err := json.Marshal(map[string]any{"Replace": replacements})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(overlay, data, 0o666))
	output, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", binary).CombinedOutput()
	require.NoError(t, err, "%s", output)
	return binary
}

// This test is quick, so a change of natskv that breaks the next test is noticed at once.
func TestGuardsAreWhereExpected(t *testing.T) { require.NotEmpty(t, changedSources(t)) }

func TestRemovedGuardsAreNoticed(t *testing.T) {
	const maxRuns = 40 // usually one of the first runs notices
	if !*removeGuards {
		t.Skip("needs -guards")
	}
	binary := buildWithSwitches(t)
	for _, r := range removals {
		t.Run(r.guard, func(t *testing.T) {
			var output strings.Builder
			for run := range maxRuns {
				output.Reset()
				args := []string{"-test.run=" + r.test, "-server=" + *program, fmt.Sprint("-seed=", *seed+uint64(run)), r.guard}
				err := loopback.Run(t.Context(), &output, binary, args...)
				if err != nil && strings.Contains(output.String(), r.violation.Error()) {
					t.Logf("run %d of %s reports: %v", run+1, r.test, r.violation)
					return
				}
			}
			t.Fatalf("%d runs of %s report no %v; the last one prints:\n%s", maxRuns, r.test, r.violation, &output)
		})
	}
}
