package loading

import (
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestExportCountsEncodedValues(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B")
	p.KV("put", "B", "plain", "text")
	assert.Empty(t, p.Step("export B --format csv"))

	p.KV("put", "B", "notes", "Changes:\n- faster start (2x)\n")
	p.KV("put", "B", "windows", "a\r\nb")
	assert.Regexp(t, "2 values .*base64.*--format jsonl keeps the text readable", p.Step("export B --format csv"))
	assert.Regexp(t, "1 value .*base64.*--format jsonl", p.Step("export B --format env"))
	assert.Empty(t, p.Step("export B --format jsonl"))

	p.KV("put", "B", "image", "\xff")
	assert.Regexp(t, "3 values .*keeps 2 of them readable", p.Step("export B --format csv"))
	assert.Regexp(t, "1 value .*decodes\n$", p.Step("export B --format jsonl"))
}

func TestExportRejectsAPatternAsItsFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	clitest.RunIn(t, dir, "", "add", "B")
	for _, pattern := range []string{"flags.>", "*", "flags.*.on"} {
		r := clitest.RunIn(t, dir, "", "export", "B", pattern)
		assert.Equal(t, cli.StatusUsage, r.Status, pattern)
		assert.Regexp(t, "kv ls B .*--json", r.Err)
		assert.NoFileExists(t, pattern)
	}
	if runtime.GOOS != "windows" { // which has no such names
		file := filepath.Join(t.TempDir(), "flags.>")
		clitest.RunIn(t, dir, "", "export", "B", file)
		assert.FileExists(t, file)
	}
}

func TestNameOfExportSelectsItsFormat(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	for _, line := range []string{"add B --history 5", "put B secret hunter2", "del B secret", "put B tea 3"} {
		p.Step(line)
	}
	export := func(name string, flags ...string) string {
		file := filepath.Join(t.TempDir(), name)
		p.KV(append([]string{"export", "B", file}, flags...)...)
		return clitest.ReadText(t, file)
	}
	for name, format := range map[string]string{"prices.CSV": "csv", "prices.json": "json", "app.env": "env", ".env.production": "env"} {
		assert.Equal(t, p.KV("export", "B", "--format", format).Out, export(name), name)
	}
	for _, name := range []string{"b.jsonl", "monday"} {
		assert.Contains(t, export(name), "hunter2", name)
	}
	assert.Equal(t, p.KV("export", "B", "--format", "json").Out, export("b.yaml", "--format", "json"))
	for _, name := range []string{"b.yaml", "prices.XLSX"} {
		file := filepath.Join(t.TempDir(), name)
		assert.Equal(t, cli.StatusUsage, p.Try("export", "B", file).Status, name)
		assert.NoFileExists(t, file)
	}
}
