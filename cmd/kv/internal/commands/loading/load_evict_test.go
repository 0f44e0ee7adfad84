package loading

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// numberedLines returns a file with values of 1000 bytes, for the keys in half-open ranges.
func numberedLines(t *testing.T, bounds ...int) string {
	var text strings.Builder
	for ; len(bounds) > 0; bounds = bounds[2:] {
		for i := bounds[0]; i < bounds[1]; i++ {
			fmt.Fprintf(&text, `{"key":"k.%03d","value":"%01000d"}`+"\n", i, i)
		}
	}
	return ui.Quoted(clitest.TempFile(t, "keys.jsonl", text.String()))
}

func TestLoadIntoACache(t *testing.T) {
	clitest.OnBothBackends(t, testLoadIntoACache)
	t.Run("nats", func(t *testing.T) {
		url := clitest.StartNATS(t, "").ClientURL()
		testLoadIntoACache(t, func(line string) clitest.Result { return clitest.RunOn(t, url, "", clitest.Words(line)...) })
	})
}

func testLoadIntoACache(t *testing.T, kv func(string) clitest.Result) {
	keys := func() []string { return strings.Fields(clitest.Succeeded(t, kv("ls B")).Out) }
	load := func(arguments string) (d loadDocument) {
		require.NoError(t, json.Unmarshal([]byte(clitest.Succeeded(t, kv("load B --json "+arguments)).Out), &d))
		require.Equal(t, d.Keys, d.Written+d.Unchanged)
		return d
	}
	clitest.Succeeded(t, kv("add B --history 3 --max-bucket-size 24KiB --evict"))
	load(numberedLines(t, 0, 20))
	fits := numberedLines(t, 0, 10, 30, 40)
	require.Zero(t, load(fits+" --delete").Evicted)
	require.Len(t, keys(), 20)
	require.Zero(t, load(fits+" --delete").Written)

	for _, arguments := range []string{"", "", " --keep"} {
		d := load(numberedLines(t, 100, 160) + arguments)
		require.Len(t, keys(), 60-d.Evicted)
		require.Contains(t, d.Notes, evictionNote(d.Evicted))
		if arguments == "" {
			require.Contains(t, keys(), "k.159")
		}
	}

	imported := clitest.Succeeded(t, kv("import --into B "+numberedLines(t, 200, 260)))
	require.Contains(t, imported.Err, evictionNote(60-len(keys())))
	require.Contains(t, keys(), "k.259")

	edits := load(numberedLines(t, 255, 300) + " --original " + numberedLines(t, 255, 260))
	require.Len(t, keys(), 45-edits.Evicted)
}
