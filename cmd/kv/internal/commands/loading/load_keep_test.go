package loading

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestLoadWithKeepDoesNotReplaceAnEvictedKey(t *testing.T) {
	clitest.OnBothBackends(t, func(t *testing.T, kv func(string) clitest.Result) {
		clitest.Succeeded(t, kv("add B --max-bucket-size 24KiB --evict"))
		clitest.Succeeded(t, kv("put B k.000 mine"))
		clitest.Succeeded(t, kv("load B --keep "+numberedLines(t, 1, 1100, 0, 1))) // more than one batch
		keys := strings.Fields(clitest.Succeeded(t, kv("ls B")).Out)
		require.Contains(t, keys, "k.1099")
		require.NotContains(t, keys, "k.000")
	})
}
