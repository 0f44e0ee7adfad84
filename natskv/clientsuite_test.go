package natskv_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

// The tests of key-value buckets in the client's own repository run against a natskv server. They
// come from the module cache. The package that starts their servers is replaced. Some need an event
// within 100 ms, so each runs in a synctest bubble, where a busy machine is never late.
//
// These fail, because they need the given feature.
var clientSuites = []struct {
	dir   string
	extra string // of testdata/clientsuite
	tests int
	fail  map[string]string
}{
	{"jetstream/test", "jetstream_test.go", 35, map[string]string{
		"TestKeyValueBindStore":          "other streams",
		"TestKeyValueCrossAccounts":      "accounts",
		"TestListKeyValueStores":         "other streams",
		"TestKeyValueMirrorCrossDomains": "leaf nodes",
		"TestKeyValueMirrorDirectGet":    "mirrors",
		"TestKeyValueReusesSourceConfig": "sources",
		"TestKeyValueWithSources":        "sources",
	}},
	{"test", "legacy_test.go", 28, map[string]string{
		"TestKeyValueBindStore":          "other streams",
		"TestKeyValueCrossAccounts":      "accounts",
		"TestListKeyValueStores":         "other streams",
		"TestKeyValueMirrorCrossDomains": "leaf nodes",
		"TestKeyValueMirrorDirectGet":    "mirrors",
		"TestKeyValueSourcing":           "sources",
	}},
}

func TestClientSuites(t *testing.T) {
	testsize.SkipUnlessFull(t)
	client := goTool(t, ".", "list", "-m", "-f", "{{.Dir}} {{.Version}}", "github.com/nats-io/nats.go")
	source, version, _ := strings.Cut(strings.TrimSpace(client), " ")
	for _, suite := range clientSuites {
		t.Run(suite.dir, func(t *testing.T) {
			t.Parallel()
			dir := clientModule(t, version)
			for _, name := range []string{"kv_test.go", "helper_test.go", "testservice_helper_test.go"} {
				copyFile(t, filepath.Join(dir, name), filepath.Join(source, suite.dir, name))
			}
			moveIntoBubbles(t, dir)
			copyFile(t, filepath.Join(dir, suite.extra), filepath.Join("testdata/clientsuite", suite.extra))
			results := runTests(t, dir)
			assert.Len(t, results, suite.tests)
			for name, passed := range results {
				if reason, fails := suite.fail[name]; fails == passed {
					t.Errorf("%s: passed: %v, expected to fail because of: %q", name, passed, reason)
				}
			}
		})
	}
}

// clientModule returns the directory of a new module with everything that the suites need but their
// tests.
func clientModule(t *testing.T, version string) string {
	dir := t.TempDir()
	here, err := filepath.Abs(".")
	require.NoError(t, err)
	const stub = "github.com/synadia-io/orbit.go/ntf-client"
	mod := fmt.Sprintf(`module clientsuite

go 1.27.0

require (
	github.com/nats-io/nats.go %s
	github.com/revkv/kv v0.0.0
	github.com/revkv/kv/natskv v0.0.0
	%s v0.0.0
)

replace (
	github.com/revkv/kv => %q
	github.com/revkv/kv/natskv => %q
	%s => ./tester
)
`, version, stub, filepath.Dir(here), here, stub)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "tester"), 0o777))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte(mod), 0o666))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "tester", "go.mod"), []byte("module "+stub+"\n"), 0o666))
	copyFile(t, filepath.Join(dir, "go.sum"), "go.sum")
	copyFile(t, filepath.Join(dir, "main_test.go"), "testdata/clientsuite/main_test.go")
	copyFile(t, filepath.Join(dir, "tester", "tester.go"), "testdata/clientsuite/tester/tester.go")
	return dir
}

// moveIntoBubbles makes a suite use the functions of testdata/clientsuite/main_test.go.
func moveIntoBubbles(t *testing.T, dir string) {
	t.Helper()
	for _, edit := range []struct{ file, old, new string }{
		{"kv_test.go", "withJSServer(", "inBubble(withJSServer, "},
		{"kv_test.go", "t.Run(", "subtest(t, "},
		{"kv_test.go", "context.Background()", "t.Context()"}, // ends watchers that a test does not stop
		{"testservice_helper_test.go", "nats.MaxReconnects(-1)}", "nats.MaxReconnects(-1), nats.InProcessServer(inst)}"},
	} {
		file := filepath.Join(dir, edit.file)
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		edited := strings.ReplaceAll(string(text), edit.old, edit.new)
		require.False(t, edited == string(text), "%s no longer has %q", edit.file, edit.old)
		require.NoError(t, os.WriteFile(file, []byte(edited), 0o666))
	}
}

func copyFile(t *testing.T, to, from string) {
	t.Helper()
	data, err := os.ReadFile(from)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(to, data, 0o666))
}

// goTool runs the go command outside of the workspace and returns its output.
func goTool(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.Command("go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=-mod=mod")
	var errors bytes.Buffer
	cmd.Stderr = &errors
	out, err := cmd.Output()
	if _, failed := err.(*exec.ExitError); !failed || len(out) == 0 {
		require.NoError(t, err, "%s", &errors)
	}
	return string(out)
}

// runTests runs the tests of a module, and returns which have passed.
func runTests(t *testing.T, dir string) map[string]bool {
	events := json.NewDecoder(strings.NewReader(goTool(t, dir, "test", "-json", "-timeout=300s", ".")))
	results := map[string]bool{}
	reasons := regexp.MustCompile(`^ +\w+_test\.go:\d+: |^panic: |^fatal error: `)
	for {
		var e struct{ Action, Test, Output string }
		err := events.Decode(&e)
		if err == io.EOF {
			return results
		}
		require.NoError(t, err)
		switch {
		case e.Test == "" && e.Action == "output", reasons.MatchString(e.Output):
			t.Log(e.Test, strings.TrimSpace(e.Output))
		case e.Test != "" && !strings.Contains(e.Test, "/") && (e.Action == "pass" || e.Action == "fail"):
			results[e.Test] = e.Action == "pass"
		}
	}
}
