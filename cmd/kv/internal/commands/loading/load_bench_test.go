package loading

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// timed runs a command that must succeed, and returns its duration.
func timed(b *testing.B, input string, args ...string) time.Duration {
	screen := &ui.Screen{In: strings.NewReader(input), Out: bufio.NewWriter(io.Discard), Err: io.Discard}
	began := time.Now()
	require.Zero(b, clitest.Run(b.Context(), args, screen), args)
	return time.Since(began)
}

// BenchmarkLoadOfEdits loads an export of 100,000 keys with one edit, in dry runs that take turns.
// It reports the time of each flag as a multiple of that of a plain load.
func BenchmarkLoadOfEdits(b *testing.B) {
	dir := b.TempDir()
	command := func(input string, args ...string) time.Duration {
		return timed(b, input, append(args, "--dir", filepath.Join(dir, "buckets"))...)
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

// BenchmarkLoadOfBulkEdits rewrites 100,000 JSON values with --original, and back with a plain load.
func BenchmarkLoadOfBulkEdits(b *testing.B) {
	var lines strings.Builder
	for i := range 100_000 {
		fmt.Fprintf(&lines, `{"key":"k%d","value":{"name":"old%[1]d","price":%[1]d.5}}`+"\n", i)
	}
	original := clitest.TempFile(b, "original.jsonl", lines.String())
	edited := clitest.TempFile(b, "edited.jsonl", strings.ReplaceAll(lines.String(), "old", "new"))
	where := "--dir=" + b.TempDir()
	timed(b, "", "add", "B", where)
	timed(b, "", "load", "B", original, where)
	var plain, withOriginal time.Duration
	for b.Loop() {
		withOriginal += timed(b, "", "load", "B", edited, "--original", original, where)
		plain += timed(b, "", "load", "B", original, where)
	}
	b.ReportMetric(withOriginal.Seconds()/plain.Seconds(), "original/plain")
}

// BenchmarkDryRun rewrites all keys with --delete, in dry runs that take turns in two buckets with full
// histories. One has no size limit, and the other is nearly full.
func BenchmarkDryRun(b *testing.B) {
	for _, c := range []struct {
		place         string
		history, keys int
		revisionSize  int // of a row of paddedRows
	}{
		{"dir", 2, 10_000, 26}, {"dir", 5, 10_000, 26}, {"dir", 64, 100, 26},
		{"server", 1, 10_000, 62}, {"server", 2, 10_000, 62},
	} {
		b.Run(fmt.Sprintf("%s/history=%d/keys=%d", c.place, c.history, c.keys), func(b *testing.B) {
			const width, free = 20, 1000
			const unlimited, full = "U", "F"
			where := "--dir=" + b.TempDir()
			if c.place == "server" {
				where = "--server=" + clitest.StartNATS(b, "").ClientURL()
			}
			rows := paddedRows("k", c.keys, width)
			files := []string{tableFile(b, rows), tableFile(b, strings.ReplaceAll(rows, ",0", ",1"))}
			for _, bucket := range []string{unlimited, full} {
				timed(b, "", "add", bucket, "--history", strconv.Itoa(c.history), where)
				for i := range c.history + 1 { // on a server, first revisions have a header
					timed(b, "", "load", bucket, files[(i+1)%2], where)
				}
			}
			timed(b, "", "edit", full, "--max-bucket-size", strconv.Itoa(c.history*c.keys*c.revisionSize+free), where)

			took := map[string]time.Duration{}
			for b.Loop() {
				for _, bucket := range []string{unlimited, full} {
					took[bucket] += timed(b, "", "load", bucket, files[c.history%2], "--delete", "--dry-run", where)
				}
			}
			b.ReportMetric(took[full].Seconds()/took[unlimited].Seconds(), "full/unlimited")
		})
	}
}

// BenchmarkLoadOnServer reads and rewrites 10,000 keys. The server runs in the same process.
func BenchmarkLoadOnServer(b *testing.B) {
	const keys = 10_000
	where := "--server=" + clitest.StartNATS(b, "").ClientURL()
	files := []string{tableFile(b, paddedRows("k", keys, 20)), tableFile(b, paddedRows("k", keys, 21))}
	timed(b, "", "add", "B", where)
	timed(b, "", "load", "B", files[1], where)
	for i := 0; b.Loop(); i++ {
		timed(b, "", "load", "B", files[i%2], where)
	}
}
