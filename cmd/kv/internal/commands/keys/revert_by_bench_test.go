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

// BenchmarkRevertMerge previews the rollback of a job whose every record was edited since, without
// and with a merge, and of one field. The time must grow with the number of keys, also in a bucket with a TTL.
func BenchmarkRevertMerge(b *testing.B) {
	for source, settings := range map[string]string{"history": "--history 5", "ttl": "--history 5 --ttl 1h", "repository": "--history 1"} {
		for _, keys := range []int{10_000, 100_000} {
			b.Run(fmt.Sprint(source, "/", keys), func(b *testing.B) {
				dir, backups := b.TempDir(), filepath.Join(b.TempDir(), "backups")
				run := func(b *testing.B, in string, args ...string) {
					var said strings.Builder
					screen := &ui.Screen{In: strings.NewReader(in), Out: bufio.NewWriter(io.Discard), Err: &said}
					require.Zero(b, clitest.Run(b.Context(), append(args, "--dir", dir), screen), said.String())
				}
				run(b, "", strings.Fields("add B "+settings)...)
				for _, w := range []struct {
					job          string
					price, stock int
				}{{"import", 9, 5}, {"sweeper", 0, 5}, {"service", 0, 4}} {
					var rows strings.Builder
					for i := range keys {
						fmt.Fprintf(&rows, `bike.%d={"id":%[1]d,"price":%d,"stock":%d,"place":{"city":"Oslo","dock":7},"tags":["red","city"]}`+"\n", i, w.price, w.stock)
					}
					run(b, rows.String(), "load", "B", "--format", "properties", "--header", "Job: "+w.job)
					for range 7 { // leaves holes between the writes of each key
						run(b, "", "put", "B", "hits", "1")
						run(b, "", "backup", backups, "--keep", "1h")
					}
				}
				for name, flag := range map[string]string{"plain": "--merge=false", "merge": "--merge", "field": "--field=price"} {
					words := []string{"revert", "B", "bike.>", "--at", fmt.Sprint(keys), "--by", "Job: sweeper", flag, "--dry-run"}
					if source == "repository" {
						words = append(words, "--from", backups)
					}
					b.Run(name, func(b *testing.B) {
						b.ReportAllocs()
						for b.Loop() {
							run(b, "", words...)
						}
					})
				}
			})
		}
	}
}
