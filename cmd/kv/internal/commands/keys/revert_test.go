package keys

import (
	"bufio"
	"encoding/json"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func TestMessagesWithoutAHistory(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		for _, step := range []string{"add B", "put B price.tea 150", "put B price.milk 300", "put B price.tea 0", "put B price.milk 0"} {
			p.Step(step)
		}
		for _, line := range []string{"undo B price.tea", "revert B --at 2 -f", "get B price.tea --at 2"} {
			said := p.Step("!" + line)
			require.NotContains(t, said, "can go back", line)
			require.NotContains(t, said, "To restore all other keys", line)
			require.Contains(t, said, "--from <backup>", line)
		}
		for _, flag := range []string{"--force", "--dry-run", "--json"} {
			said := p.Step("!revert B price.> --at 2 --partial " + flag)
			require.Contains(t, said, "no key can be restored to revision 2", flag)
			require.NotContains(t, said, "Nothing is different", flag)
		}
		require.Equal(t, "[]\n", p.Try("revert", "B", "--at", "2", "--partial", "--json").Out)
		require.Contains(t, p.Step("!revert B price.> 2 -f"), "kv revert B "+ui.Quoted("price.>")+" --at 2")
	})
}

func TestNoMessageDeniesAnExpiredValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := clitest.NewDirectory(t)
		for _, step := range []string{"add B --history 10", "put B token a --ttl 1m", "put B deleted b --ttl 1m", "del B deleted -f"} {
			p.Step(step)
		}
		time.Sleep(time.Hour)
		for range 2 { // undo opens the directory for writing, which removes the expired values
			for _, line := range []string{
				"get B token --at 1", "get B token --at 3", "ls B --at 2", "revert B token --at 1 --dry-run", "undo B deleted",
			} {
				said := p.Try(clitest.Words(line)...).Err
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
	backup := clitest.NewDirectory(t)
	fill := func(p *clitest.Place) {
		for _, step := range []string{"add B --history 10", "put B price 150", "put B heartbeat 1"} {
			p.Step(step)
		}
	}
	fill(backup)
	archive := filepath.Join(t.TempDir(), "backup.tar")
	backup.KV("backup", archive)
	test := func(t *testing.T, p *clitest.Place) {
		fill(p)
		for _, source := range [][]string{{"--at", "2"}, {"--from", archive}} {
			p.Step("put B price 0")
			p.Step("put B heartbeat 2")
			var said strings.Builder
			user := writingReader(func() { p.Try("put", "B", "heartbeat", "3") })
			screen := &ui.Screen{In: user, InTerminal: true, Out: bufio.NewWriter(io.Discard), Err: &said}
			status := clitest.Run(t.Context(), slices.Concat([]string{"revert", "B"}, source, p.Flags), screen)
			require.Equal(t, cli.StatusConflict, status, said.String())
			require.Contains(t, said.String(), "Key heartbeat was written while the command ran")
			require.Contains(t, said.String(), "narrower pattern or --prefix")
			require.NotContains(t, said.String(), "Repeat")
		}
	}
	inAllPlaces(t, test)
	t.Run("shared directory", func(t *testing.T) {
		p := clitest.NewDirectory(t)
		clitest.Serve(t, p.Dir)
		test(t, p)
	})
}

func TestRevertReportsEvictionsAfterEvictIsTurnedOff(t *testing.T) {
	test := func(t *testing.T, kv func(string) clitest.Result) {
		clitest.Succeeded(t, kv("add B --history 3 --max-bucket-size 8KiB --evict --transactions"))
		for _, key := range []string{"victim", "a"} {
			clitest.Succeeded(t, kv("put B "+key+" "+strings.Repeat("x", 3000)))
		}
		clitest.Succeeded(t, kv("put B b "+strings.Repeat("x", 3000))) // evicts the victim
		require.NotContains(t, clitest.Succeeded(t, kv("edit B --no-evict")).Err, "Note")
		clitest.Succeeded(t, kv("put B b overwritten"))

		require.Contains(t, kv("revert B --at 2 --dry-run").Err, "--partial")
		require.Contains(t, clitest.Succeeded(t, kv("revert B --at 3 --dry-run")).Out, "overwritten")
	}
	clitest.OnBothBackends(t, test)
	t.Run("nats", func(t *testing.T) {
		url := clitest.StartNATS(t, "").ClientURL()
		test(t, func(line string) clitest.Result { return clitest.RunOn(t, url, "", clitest.Words(line)...) })
	})
}

// Undo and both forms of revert keep a value's deadline.
func TestRestoredDeadlines(t *testing.T) {
	clitest.OnBothBackends(t, func(t *testing.T, kv func(string) clitest.Result) {
		deadline := func() time.Time {
			var entry struct{ Expires time.Time }
			require.NoError(t, json.Unmarshal([]byte(clitest.Succeeded(t, kv("get B token --at now --json")).Out), &entry))
			return entry.Expires
		}
		clitest.Succeeded(t, kv("add B --history 10 --marker-ttl 1s"))
		clitest.Succeeded(t, kv("put B token a --ttl 24h"))
		original := deadline()
		require.NotZero(t, original)
		for _, restore := range []string{"undo B token", "revert B --at 1 -f", "revert B token 1 -f"} {
			clitest.Succeeded(t, kv("put B token b"))
			clitest.Succeeded(t, kv(restore))
			require.WithinDuration(t, original, deadline(), time.Minute, restore)
		}
	})
}

// The TTL of the bucket hides the deadline of the key, until it is removed.
func TestRevertKeepsALaterDeadlineThanThatOfTheBucket(t *testing.T) {
	clitest.OnBothBackends(t, func(t *testing.T, kv func(string) clitest.Result) {
		deadline := time.Now().Add(2 * time.Hour)
		for _, line := range []string{
			"add B --history 10 --ttl 1h --marker-ttl 1s", "put B token a --ttl 2h", "put B token b",
			"revert B token 1 -f", "edit B --ttl 0 -f",
		} {
			clitest.Succeeded(t, kv(line))
		}
		var entry struct{ Expires time.Time }
		require.NoError(t, json.Unmarshal([]byte(clitest.Succeeded(t, kv("get B token --json")).Out), &entry))
		require.WithinDuration(t, deadline, entry.Expires, time.Minute)
	})
}

func TestRevertBeforeCreation(t *testing.T) {
	clitest.OnBothBackends(t, func(t *testing.T, kv func(string) clitest.Result) {
		clitest.Succeeded(t, kv("add B --history 2"))
		existed := time.Now().Format(time.RFC3339Nano)
		clitest.Succeeded(t, kv("put B a 1"))
		for _, flags := range []string{"", " --partial"} {
			r := kv("revert B --at yesterday -f" + flags)
			require.Equal(t, cli.StatusFailed, r.Status)
			require.Contains(t, r.Err, "bucket B did not exist at ")
		}

		// The bucket was empty then, and the recommended command undoes the deletion.
		r := clitest.Succeeded(t, kv("revert B -f --at "+existed))
		require.Equal(t, cli.StatusNotFound, kv("get B a").Status)
		clitest.Succeeded(t, kv(ui.Quoted(clitest.Recommended(r.Err)[0]...)+" -f"))
		require.Equal(t, "1", kv("get B a --raw").Out)

		r = kv("revert B --at yesterday -f --partial") // the first revision is trimmed
		require.Contains(t, r.Err, "bucket B did not exist at ")
	})
}
