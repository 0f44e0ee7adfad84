//go:build linux

package keys

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkRevertFrom compares all keys of a directory with an archive to find 1,000 changes. The
// peak memory of the command follows the number of keys, and not the size of their values.
func BenchmarkRevertFrom(b *testing.B) {
	const changed = 1000
	for _, size := range []struct{ keys, value int }{{100_000, 128}, {100_000, 4096}, {1_000_000, 128}} {
		b.Run(fmt.Sprintf("keys=%d/value=%d", size.keys, size.value), func(b *testing.B) {
			dir, archive := b.TempDir(), filepath.Join(b.TempDir(), "backup.tar")
			// Commands do all the work, because a child's peak memory starts at that of its parent.
			command := func(args ...string) *exec.Cmd { return exec.Command("kv", append(args, "--dir", dir)...) }
			fill := func(keys, value int) {
				rows, err := os.Create(filepath.Join(b.TempDir(), "rows.csv"))
				require.NoError(b, err)
				w := bufio.NewWriter(rows)
				fmt.Fprintln(w, "key,value")
				text := strings.Repeat("v", value)
				for i := range keys {
					fmt.Fprintf(w, "key.%023d,%s\n", i, text)
				}
				require.NoError(b, errors.Join(w.Flush(), rows.Close()))
				require.NoError(b, command("load", "B", rows.Name()).Run())
			}
			require.NoError(b, command("add", "B").Run())
			fill(size.keys, size.value)
			require.NoError(b, command("backup", archive).Run())
			fill(changed, 1)
			for b.Loop() {
				revert := command("revert", "B", "--from", archive, "--dry-run", "--json")
				out, err := revert.Output()
				require.NoError(b, err)
				require.Equal(b, changed, bytes.Count(out, []byte(`"becomes"`)))
				state := revert.ProcessState
				b.ReportMetric(float64(state.SysUsage().(*syscall.Rusage).Maxrss)/1024, "peak-MiB")
				b.ReportMetric((state.UserTime() + state.SystemTime()).Seconds(), "cpu-s")
			}
		})
	}
}
