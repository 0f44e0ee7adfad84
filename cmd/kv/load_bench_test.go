package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// BenchmarkLoadOfEdits loads an export of 100,000 keys with one edit, in dry runs that take turns.
// It reports the time of each flag as a multiple of that of a plain load.
func BenchmarkLoadOfEdits(b *testing.B) {
	dir := b.TempDir()
	command := func(input string, args ...string) time.Duration {
		screen := &ui.Screen{In: strings.NewReader(input), Out: bufio.NewWriter(io.Discard), Err: io.Discard}
		began := time.Now()
		require.Zero(b, run(b.Context(), append(args, "--dir", filepath.Join(dir, "buckets")), screen), args)
		return time.Since(began)
	}
	rows := []byte("key,value\n")
	for i := range 100_000 {
		rows = fmt.Appendf(rows, "user.%d,name number %[1]d.\n", i)
	}
	original, edited := filepath.Join(dir, "original"), filepath.Join(dir, "edited")
	command("", "add", "B")
	command(string(rows), "load", "B")
	command("", "export", "B", original)
	text, err := os.ReadFile(original)
	require.NoError(b, err)
	require.NoError(b, os.WriteFile(edited, []byte(strings.Replace(string(text), "number 500.", "edited", 1)), 0o600))

	var plain, withEdited, withOriginal time.Duration
	for b.Loop() {
		plain += command("", "load", "B", edited, "--dry-run")
		withEdited += command("", "load", "B", edited, "--dry-run", "--edited")
		withOriginal += command("", "load", "B", edited, "--dry-run", "--original", original)
	}
	b.ReportMetric(withEdited.Seconds()/plain.Seconds(), "edited/plain")
	b.ReportMetric(withOriginal.Seconds()/plain.Seconds(), "original/plain")
}
