package keys

import (
	"bufio"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// inAllPlaces runs a test in a directory, in a served directory, and on a nats-server.
func inAllPlaces(t *testing.T, test func(t *testing.T, p *clitest.Place)) {
	for name, open := range map[string]func(*testing.T) *clitest.Place{"directory": clitest.NewDirectory, "kv serve": clitest.NewOwnServer, "nats-server": clitest.NewServer} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, open(t))
		})
	}
}

func TestPrintedTimeSelectsItsRevision(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		const writes = 4
		p.Step("add B --history 10")
		for i := range writes {
			p.KV("put", "B", "k", fmt.Sprint(i+1))
		}
		printed := func(line string) []string { return clitest.Times.FindAllString(p.KV(clitest.Words(line)...).Out, -1) }
		requireSelects := func(revision int, at string) {
			t.Helper()
			require.Equal(t, fmt.Sprint(revision), p.KV("get", "B", "k", "--raw", "--at", at).Out, at)
		}
		for _, line := range []string{"history B k", "history B"} {
			list := printed(line)
			require.Len(t, list, writes)
			for i, at := range list {
				requireSelects(i+1, at)
			}
		}
		for _, line := range []string{"get B k --revision %d", "get B k --at %d", "ls B --verbose --at %d"} {
			for revision := 1; revision <= writes; revision++ {
				requireSelects(revision, printed(fmt.Sprintf(line, revision))[0])
			}
		}
		require.NotContains(t, printed(fmt.Sprint("get B k --revision ", writes))[0], ".")

		creation := clitest.Times.FindAllString(p.Step("!revert B --at 1h --dry-run"), -1)[1]
		require.Contains(t, p.KV("revert", "B", "--at", creation, "--dry-run").Out, "Back to revision 0")
	})
}

func TestTimesHaveNanosecondsOnlyWhereNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := clitest.NewDirectory(t)
		p.Step("add B --history 10")
		put := func(key string, pause time.Duration) {
			p.KV("put", "B", key, "value")
			time.Sleep(pause)
		}
		put("a", time.Millisecond) // at a whole second
		put("a", time.Millisecond)
		put("b", time.Second)
		put("b", time.Second)
		put("a", time.Millisecond) // in the present second
		for line, want := range map[string]string{
			"history B a": "exact short short", "history B b": "short short", "history B": "exact exact short short short",
			"get B a": "short", "get B a --revision 1": "exact", "get B a --revision 2": "short", "get B a --revision 5": "short",
			"get B a --at 1": "exact", "get B a --at 4": "short",
			"ls B -v": "short short", "ls B -v --at 1": "exact", "ls B -v --at 3": "short short", "ls B -v --at 5": "short short",
		} {
			var got []string
			for _, at := range clitest.Times.FindAllString(p.KV(clitest.Words(line)...).Out, -1) {
				form := "short"
				if strings.Contains(at, ".") {
					form = "exact"
				}
				got = append(got, form)
			}
			require.Equal(t, want, strings.Join(got, " "), line)
		}
	})
}

func TestHistoryShowsTheRevisionBeforeAnError(t *testing.T) {
	var out strings.Builder
	env := cli.NewEnv(t.Context(), nil, &ui.Screen{Out: bufio.NewWriter(&out)})
	failure := errors.New("the connection is lost")
	err := showRevisions(env, func(yield func(kv.Entry, error) bool) {
		if yield(kv.Entry{Key: "k", Revision: 1, Operation: kv.Delete, Created: time.Unix(1e9, 0)}, nil) {
			yield(kv.Entry{}, failure)
		}
	}, &historyValues{})
	require.ErrorIs(t, err, failure)
	require.NoError(t, env.UI.Flush())
	require.Regexp(t, `^Revision  Created {24,30}Op .*\n +1  .*\.0{9} +DELETE  k\n$`, out.String())
}
