package loading

import (
	"bufio"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// exportOnWindows exports the bucket B to a pipe whose shell may recode it.
func exportOnWindows(t *testing.T, dir string, flags ...string) clitest.Result {
	var out, messages strings.Builder
	screen := &ui.Screen{Out: bufio.NewWriter(&out), Err: &messages, MayRecode: true}
	status := clitest.Run(t.Context(), append([]string{"--dir", dir, "export", "B"}, flags...), screen)
	require.Zero(t, status, messages.String())
	return clitest.Result{Out: out.String(), Err: messages.String()}
}

func TestJSONExportSurvivesAShellThatRecodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	clitest.Done(t, dir, "", "add", "B", "--description", "Menü")
	for i, value := range []string{
		"Café", "😀\u2028\ufffd", `{"Größe":["é😀"],"a":1}`, `{"a":"\u00e9"}`, `\é`, "\xff", strings.Repeat("a€😀", 50_000),
	} {
		clitest.Done(t, dir, value, "put", "B", fmt.Sprint("k", i))
	}
	for _, format := range []string{"", "json", "jsonl"} {
		export := exportOnWindows(t, dir, "--format", format)
		require.NotRegexp(t, `[^\x00-\x7f]`, export.Out, format)
		require.NotContains(t, export.Err, "PowerShell")

		target := t.TempDir()
		if format == "" {
			clitest.Done(t, target, export.Out, "import", "-")
		} else {
			clitest.Done(t, target, "", "add", "B")
			clitest.Done(t, target, export.Out, "load", "B")
		}
		want := clitest.Done(t, dir, "", "export", "B", "--format", format)
		require.Contains(t, want, "Café")
		require.Equal(t, want, clitest.Done(t, target, "", "export", "B", "--format", format))
	}
}

func TestExportWithoutEscapesWarnsOfAShellThatRecodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	clitest.Done(t, dir, "", "add", "B")
	for _, format := range []string{"csv", "env"} {
		clitest.Done(t, dir, "", "put", "B", "NAME", "Cafe")
		require.Empty(t, exportOnWindows(t, dir, "--format", format).Err)

		clitest.Done(t, dir, "", "put", "B", "NAME", "Café")
		export := exportOnWindows(t, dir, "--format", format)
		require.Contains(t, export.Err, "PowerShell 5.1")
		require.Equal(t, clitest.Result{Out: export.Out}, clitest.RunIn(t, dir, "", "export", "B", "--format", format))
	}
}
