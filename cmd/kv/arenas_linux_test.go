//go:build !race

package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// The threads of the C library would take these addresses.
func TestLargeValueUnderAnAddressLimit(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.KV("add", "B")
	program, err := exec.LookPath("kv")
	require.NoError(t, err)
	cmd := exec.Command("sh", "-c", `ulimit -v 1900000 && exec "$0" --dir "$1" load B`, program, p.Dir)
	cmd.Stdin = strings.NewReader("key,value\na," + strings.Repeat("x", 35<<20) + "\n")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=2")
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%.500s", output)
	require.Equal(t, "Loaded 1 key into bucket B\n", string(output))
}
