package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

func TestMain(m *testing.M) {
	loopback.Main()
	os.Exit(m.Run())
}

func TestThreeProcessesSellEachSeatOnce(t *testing.T) {
	testsize.SkipIfShort(t, "starts server processes")
	out, err := os.OpenFile(filepath.Join(t.TempDir(), "output"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o666)
	require.NoError(t, err)
	defer out.Close()
	runErr := run(t.Context(), "github.com/revkv/kv/natskv/examples/tickets", out)

	output, err := os.ReadFile(out.Name())
	require.NoError(t, err)
	require.NoError(t, runErr, "%s", output)
	var processes, total int
	for line := range strings.Lines(string(output)) {
		var sold, taken int
		_, err := fmt.Sscanf(line, "sold %d tickets; %d of 100 seats are taken, none twice\n", &sold, &taken)
		require.NoError(t, err, line)
		processes++
		total += sold
	}
	assert.Equal(t, servers, processes)
	assert.Equal(t, 100, total, "%s", output)
}
