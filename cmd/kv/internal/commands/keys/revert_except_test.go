package keys

import (
	"bufio"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// confirming runs a command line with a user who calls f at the question, and returns its messages.
func confirming(t *testing.T, p *clitest.Place, line []string, f func(said string)) string {
	var said strings.Builder
	user := writingReader(func() { f(said.String()) })
	screen := &ui.Screen{In: user, InTerminal: true, Out: bufio.NewWriter(io.Discard), Err: &said}
	require.Zero(t, clitest.Run(t.Context(), slices.Concat(line, p.Flags), screen), said.String())
	return said.String()
}

func TestRevertAndItsUndoSpareBusyKeys(t *testing.T) {
	t.Parallel()
	fill := func(p *clitest.Place) {
		for _, step := range []string{"add B --history 20", "put B price good", "put B beat.1 old"} {
			p.Step(step)
		}
	}
	backup := clitest.NewDirectory(t)
	fill(backup)
	archive := filepath.Join(t.TempDir(), "backup.tar")
	backup.KV("backup", archive)
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		fill(p)
		for _, source := range [][]string{{"--at", "2"}, {"--from", archive}} {
			for _, step := range []string{"put B price bad", "put B beat.1 new", "put B sale new"} {
				p.Step(step)
			}
			line := slices.Concat([]string{"revert", "B", "--except", "beat.*", "--except", "sale"}, source)
			said := confirming(t, p, line, func(string) { p.Step("put B beat.1 busy") })
			assert.Contains(t, said, "Left out by --except: beat.1, sale\n")
			assert.Equal(t, "beat.1,busy price,good sale,new", p.Values())

			_, undo, _ := strings.Cut(said, "To undo that: kv ")
			p.KV(append(clitest.Words(strings.TrimSpace(undo)), "--force")...)
			assert.Equal(t, "beat.1,busy price,bad sale,new", p.Values())
		}
	})
}

func TestRevertNamesCopiedHeadersBeforeItsQuestion(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		p.Step("add B --history 20")
		p.KV("put", "B", "k", "good", "--header", "Author: ann", "--header", "Ticket: 7")
		for _, line := range [][]string{{"revert", "B", "--at", "1"}, {"revert", "B", "k", "1"}} {
			p.Step("put B k bad")
			confirming(t, p, append(line, "--header", "Ticket: 8"), func(said string) {
				assert.Contains(t, said, "headers will be copied from earlier revisions: Author. ")
			})
		}
	})
}

func TestRevertSparesATrimmedKey(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		for _, step := range []string{"add B --history 2", "put B beat 1", "put B price good", "put B price bad", "put B beat 2", "put B beat 2", "put B beat 3"} {
			p.Step(step)
		}
		assert.Contains(t, p.Step("!revert B --at 2 -f"), "beat")
		step := "revert B --at 2 -f --except beat"
		if p.Conn != nil { // nats-server does not record which key a missing revision had
			assert.Contains(t, p.Step("!"+step), "--partial")
			step += " --partial"
		}
		p.Step(step)
		assert.Equal(t, "beat,3 price,good", p.Values())
	})
}

// The repository lacks the write that has removed the key after the revision.
func TestRevisionSelectsNoPointThatLacksALaterWrite(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	backups := filepath.Join(t.TempDir(), "backups")
	for _, step := range []string{"add B --history 5", "put B a keep"} {
		p.Step(step)
	}
	p.KV("backup", backups, "--keep", "1h")
	for _, step := range []string{"put B other 1", "put B a off --ttl 1ms"} {
		p.Step(step)
	}
	require.Eventually(t, func() bool { return p.Try("get", "B", "a").Status != 0 }, clitest.Patience, time.Millisecond)
	p.Step("put B other 2")
	p.KV("backup", backups, "--keep", "1h")
	p.Step("put B a bad")
	p.KV("revert", "B", "a", "--from", backups, "--at", "2", "--force")
	assert.Equal(t, "a,keep other,2", p.Values())
}
