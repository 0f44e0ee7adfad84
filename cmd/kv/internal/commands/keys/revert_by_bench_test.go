package keys

import (
	"bufio"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// BenchmarkRevertBy previews the rollback of a job that has overwritten every key: by its range and
// by its header, from the history and from a repository.
func BenchmarkRevertBy(b *testing.B) {
	const keys = 200_000
	for source, history := range map[string]int{"history": 5, "repository": 1} {
		b.Run(source, func(b *testing.B) {
			dir, backups := b.TempDir(), filepath.Join(b.TempDir(), "backups")
			run := func(b *testing.B, in string, args ...string) {
				var said strings.Builder
				screen := &ui.Screen{In: strings.NewReader(in), Out: bufio.NewWriter(io.Discard), Err: &said}
				require.Zero(b, clitest.Run(b.Context(), append(args, "--dir", dir), screen), said.String())
			}
			run(b, "", "add", "B", "--history", fmt.Sprint(history))
			for _, job := range []string{"import", "sweeper"} {
				var rows strings.Builder
				for i := range keys {
					fmt.Fprintf(&rows, "locker.%d=%s\n", i, job)
				}
				run(b, rows.String(), "load", "B", "--format", "properties", "--header", "Job: "+job)
				run(b, "", "backup", backups, "--keep", "1h")
			}
			run(b, "", "put", "B", "locker.7", "later")
			for name, flag := range map[string]string{"range": fmt.Sprint("--until=", 2*keys), "by": "--by=Job: sweeper"} {
				words := []string{"revert", "B", "--at", fmt.Sprint(keys), flag, "--dry-run"}
				if history == 1 {
					words = append(words, "--from", backups)
				}
				b.Run(name, func(b *testing.B) {
					for b.Loop() {
						run(b, "", words...)
					}
				})
			}
		})
	}
}
