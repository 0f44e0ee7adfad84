package loading

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestRewrittenNumbersAreNoEdit(t *testing.T) {
	for _, format := range []string{"json", "jsonl"} {
		p := clitest.NewDirectory(t)
		p.KV("add", "B", "--history", "5")
		p.KV("put", "B", "version", "2.50")
		p.KV("put", "B", "price", "7.0")
		p.KV("put", "B", "order", `{"id":9007199254740993,"state":"open"}`)
		export := p.KV("export", "B", "--format", format).Out
		edited := strings.NewReplacer("2.50", "2.5", "7.0", `"7"`, "993", "992", "open", "paid").Replace(export)
		load := []string{"load", "B", clitest.TempFile(t, "edited", edited), "--original", clitest.TempFile(t, "original", export)}

		require.Contains(t, p.KV(load...).Err, "numbers in 2 keys (order, version)")
		require.Contains(t, p.KV(append(load, "--json")...).Out, "numbers in 2 keys (order, version)")
		require.Len(t, p.History("version"), 1)
		require.Equal(t, "7", p.KV("get", "B", "price", "--raw").Out)
		require.Equal(t, `{"id":9007199254740993,"state":"paid"}`, p.KV("get", "B", "order", "--raw").Out)
		require.Contains(t, p.KV(load...).Err, "Loaded 0 keys")
	}
}
