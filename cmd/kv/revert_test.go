package main

import (
	"bufio"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func TestMessagesWithoutAHistory(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *place) {
		for _, step := range []string{"add B", "put B price.tea 150", "put B price.milk 300", "put B price.tea 0", "put B price.milk 0"} {
			p.step(step)
		}
		for _, line := range []string{"undo B price.tea", "revert B --at 2 -f", "get B price.tea --at 2"} {
			said := p.step("!" + line)
			require.NotContains(t, said, "can go back", line)
			require.NotContains(t, said, "To restore all other keys", line)
			require.Contains(t, said, "--from <backup>", line)
		}
		for _, flag := range []string{"--force", "--dry-run", "--json"} {
			said := p.step("revert B price.> --at 2 --partial " + flag)
			require.Contains(t, said, "No key can be restored to revision 2", flag)
			require.NotContains(t, said, "Nothing is different", flag)
		}
		require.Equal(t, "[]\n", p.kv("revert", "B", "--at", "2", "--partial", "--json").out)
		require.Contains(t, p.step("!revert B price.> 2 -f"), "kv revert B "+quoted("price.>")+" --at 2")
	})
}

func TestNoMessageDeniesAnExpiredValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDirectory(t)
		for _, step := range []string{"add B --history 10", "put B token a --ttl 1m", "put B deleted b --ttl 1m", "del B deleted -f"} {
			p.step(step)
		}
		time.Sleep(time.Hour)
		for range 2 { // undo opens the directory for writing, which removes the expired values
			for _, line := range []string{
				"get B token --at 1", "get B token --at 3", "ls B --at 2", "revert B token --at 1 --dry-run", "undo B deleted",
			} {
				said := p.try(words(line)...).err
				require.Regexp(t, "expired|is unknown|has not kept", said, line)
				require.NotContains(t, said, "had no value", line)
			}
		}
	})
}

// A writingReader is a user who confirms a question after a program has written a key.
type writingReader func()

func (write writingReader) Read(answer []byte) (int, error) {
	write()
	return copy(answer, "y\n"), nil
}

func TestRevertNamesTheBusyKey(t *testing.T) {
	t.Parallel()
	backup := newDirectory(t)
	fill := func(p *place) {
		for _, step := range []string{"add B --history 10", "put B price 150", "put B heartbeat 1"} {
			p.step(step)
		}
	}
	fill(backup)
	archive := filepath.Join(t.TempDir(), "backup.tar")
	backup.kv("backup", archive)
	test := func(t *testing.T, p *place) {
		fill(p)
		for _, source := range [][]string{{"--at", "2"}, {"--from", archive}} {
			p.step("put B price 0")
			p.step("put B heartbeat 2")
			var said strings.Builder
			user := writingReader(func() { p.try("put", "B", "heartbeat", "3") })
			screen := &ui.Screen{In: user, InTerminal: true, Out: bufio.NewWriter(io.Discard), Err: &said}
			status := run(t.Context(), slices.Concat([]string{"revert", "B"}, source, p.flags), screen)
			require.Equal(t, statusConflict, status, said.String())
			require.Contains(t, said.String(), "Key heartbeat was written while the command ran")
			require.Contains(t, said.String(), "narrower pattern or --prefix")
			require.NotContains(t, said.String(), "Repeat")
		}
	}
	inAllPlaces(t, test)
	t.Run("shared directory", func(t *testing.T) {
		p := newDirectory(t)
		serve(t, p.dir)
		test(t, p)
	})
}
