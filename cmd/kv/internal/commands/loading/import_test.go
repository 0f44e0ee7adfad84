package loading

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestImportSendsEachRevisionOnce(t *testing.T) {
	t.Parallel()
	const keys, revisions = 5, 3
	source := clitest.NewDirectory(t)
	source.Step("add B --history 5")
	for i := range keys * revisions {
		source.Step(fmt.Sprintf("put B k%d value", i%keys))
	}
	export := clitest.TempFile(t, "B.jsonl", source.KV("export", "B").Out)
	p := clitest.NewServer(t)
	counted, writes := p.Counting("PUB $KV.B.")
	counted.KV("import", export)
	assert.EqualValues(t, keys*revisions, writes.Swap(0))
	counted.KV("import", export, "--into", "B")
	assert.EqualValues(t, keys*revisions, writes.Swap(0), "the keys exist")
}

func TestBulkWritesSendProofsOnlyWithAHistory(t *testing.T) {
	t.Parallel()
	for history, want := range map[int]int{1: 0, 2: 2} {
		p := clitest.NewServer(t)
		p.Step(fmt.Sprint("add B --history ", history))
		counted, proofs := p.Counting(jetstream.ExpectedLastSubjSeqHeader)
		counted.KV("load", "B", clitest.TempFile(t, "rows.env", "loaded=value\n"))
		counted.Step(`import --into B < {"key":"imported","value":"v"}`)
		assert.EqualValues(t, want, proofs.Load(), "history %d", history)
	}
}

// The recommended way to import keys with TTLs into a server keeps the bucket's configuration.
func TestImportAdviceKeepsConfiguration(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "B", "--history", "5", "--description", "two words", "--metadata", "a=1,b=2", "--max-value-size", "100")
	clitest.Done(t, dir, "", "put", "B", "a", "1")
	clitest.Done(t, dir, "", "put", "B", "a", "2", "--ttl", "1h")
	export := clitest.Done(t, dir, "", "export", "B")
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	advice := clitest.Recommended(clitest.RunOn(t, url, export, "import").Err)
	clitest.Succeeded(t, clitest.RunOn(t, url, "", advice[0]...))
	info := clitest.Succeeded(t, clitest.RunOn(t, url, export, "import", "--into", "B")).Out
	require.Contains(t, info, "two words")
	require.Equal(t, "1", clitest.Succeeded(t, clitest.RunOn(t, url, "", "get", "B", "a", "--revision", "1", "--raw")).Out)
}

// An export of a server can be imported into a directory.
func TestServerExport(t *testing.T) {
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	for _, line := range []string{"add B --history 3", "put B color red", "put B color blue", "del B color -f", "put B size 42"} {
		r := clitest.RunOn(t, url, "", strings.Fields(line)...)
		require.Zero(t, r.Status, "%s: %s", line, r.Err)
	}
	export := clitest.RunOn(t, url, "", "export", "B")
	require.Zero(t, export.Status, export.Err)
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, export.Out, "import")
	require.Equal(t, export.Out, clitest.Done(t, dir, "", "export", "B"))
}
