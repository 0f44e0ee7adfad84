package main

import (
	"bufio"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// agreeOnce runs a command line on a terminal. It confirms the first question after the steps of
// others, and declines the second. It returns the exit status and the number of questions.
func agreeOnce(p *clitest.Place, line string, meanwhile ...string) (status, questions int) {
	var said strings.Builder
	first := yesAfter(func() {
		for _, step := range meanwhile {
			p.Step(step)
		}
	})
	answers := io.LimitReader(first, int64(len("y\n")))
	screen := &ui.Screen{In: answers, InTerminal: true, Out: bufio.NewWriter(io.Discard), Err: &said}
	status = clitest.Run(p.T.Context(), slices.Concat(clitest.Words(line), p.Flags), screen)
	return status, strings.Count(said.String(), "(y/N)")
}

func TestConfirmationCoversOnlyWhatItNamed(t *testing.T) {
	t.Parallel()
	lines := []string{"edit B --history 1 --evict", "compact B", "del B", "del B >", "purge B a", "revert B a 1", "revert B --at 1"}
	for name, newPlace := range map[string]func(*testing.T) *clitest.Place{"directory": clitest.NewDirectory, "server": clitest.NewServer} {
		fill := func(t *testing.T) *clitest.Place {
			p := newPlace(t)
			for _, step := range []string{"add B --history 5", "put B a 1", "put B a 2"} {
				p.Step(step)
			}
			return p
		}
		for _, line := range lines {
			t.Run(name+"/"+line, func(t *testing.T) {
				p := fill(t)
				status, questions := agreeOnce(p, line, "edit B --max-bucket-size 1MiB")
				assert.NotZero(t, status)
				assert.Equal(t, 2, questions, "the settings have changed")
				assert.Equal(t, "1", strings.TrimSpace(p.KV("get", "B", "a", "--revision", "1", "--raw").Out))
				assert.Equal(t, "a,2", p.Values())

				status, questions = agreeOnce(p, line, "put B b 1", "put B b 2", "edit B --description busy")
				assert.Zero(t, status)
				assert.Equal(t, 1, questions, "writes need no second question")
			})
		}
		t.Run(name+"/another kind of loss", func(t *testing.T) {
			p := fill(t)
			_, questions := agreeOnce(p, "edit B --history 1 --evict --max-bucket-size 1KiB", "put B b "+strings.Repeat("x", 2000))
			assert.Equal(t, 2, questions)
			assert.Contains(t, p.Values(), "a,2")
		})
		for _, line := range lines[:3] {
			t.Run(name+"/successor/"+line, func(t *testing.T) {
				p := fill(t)
				status, _ := agreeOnce(p, line, "del B -f", "add B --history 5", "put B a 3", "put B a 4")
				assert.NotZero(t, status)
				assert.Equal(t, "3", strings.TrimSpace(p.KV("get", "B", "a", "--revision", "1", "--raw").Out))
			})
		}
	}
}
