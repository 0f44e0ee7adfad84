package loading

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/kvjson"
)

type headerMap = map[string][]string

func newestOf(p *clitest.Place, key string) kvjson.Entry {
	history := p.History(key)
	return history[len(history)-1]
}

func inDirectoryAndServer(t *testing.T, test func(*testing.T, *clitest.Place)) {
	t.Parallel()
	t.Run("directory", func(t *testing.T) { test(t, clitest.NewDirectory(t)) })
	t.Run("server", func(t *testing.T) { test(t, clitest.NewServer(t)) })
}

func TestLoadKeepsDeadlinesAndTheHeadersOfUnchangedValues(t *testing.T) {
	inDirectoryAndServer(t, func(t *testing.T, p *clitest.Place) {
		filler := strings.Repeat("x", 3000) // so that a load within the size limit is rehearsed
		file := " --format env --delete < same=abc\nedited=xyz\nfiller=" + filler
		for _, settings := range []string{"", " --ttl 24h", " --max-bucket-size 8500"} {
			p.Step("add B --marker-ttl 1s" + settings)
			p.KV("put", "B", "filler", filler)
			for _, key := range []string{"same", "edited"} {
				p.KV("put", "B", key, "abc", "--ttl", "1h", "--header", "Job: import")
			}
			same, edited := newestOf(p, "same"), newestOf(p, "edited")

			p.Step("load B" + file)
			assert.Equal(t, same, newestOf(p, "same"), settings)
			assert.Equal(t, "xyz", *newestOf(p, "edited").Value, settings)
			assert.WithinDuration(t, edited.Expires, newestOf(p, "edited").Expires, time.Minute, settings)
			assert.Empty(t, newestOf(p, "edited").Headers, settings)

			p.Step("load B --ttl 2h" + file)
			assert.WithinDuration(t, same.Expires.Add(time.Hour), newestOf(p, "same").Expires, 10*time.Minute, settings)
			assert.Equal(t, same.Headers, newestOf(p, "same").Headers, settings)

			p.Step("load B --ttl 0" + file)
			assert.Equal(t, newestOf(p, "filler").Expires.IsZero(), newestOf(p, "same").Expires.IsZero(), settings)
			assert.Equal(t, strings.Contains(settings, "ttl"), newestOf(p, "same").Expires.After(same.Expires), settings)
			assert.Equal(t, same.Headers, newestOf(p, "same").Headers, settings)
			p.Step("del B -f")
		}
	})
}

func TestKeyThatALoadEvictsReturnsWithItsDeadline(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --evict --max-bucket-size 4000")
	p.KV("put", "B", "token", "abc", "--ttl", "1h", "--header", "Job: import")
	token := newestOf(p, "token")
	value := strings.Repeat("x", 1000)
	for i := range 3 {
		p.KV("put", "B", fmt.Sprint("other", i), value)
	}
	p.Step("load B --format env < token=abc\nnew=" + value)
	rewritten := newestOf(p, "token")
	require.Greater(t, rewritten.Revision, token.Revision)
	assert.Equal(t, token.Expires, rewritten.Expires)
	assert.Equal(t, token.Headers, rewritten.Headers)
}

func TestDeadlineInADirectoryDoesNotMove(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	p.KV("put", "B", "a", "first", "--ttl", "1h")
	deadline := newestOf(p, "a").Expires
	p.Step("load B --format env < a=second")
	assert.Equal(t, deadline, newestOf(p, "a").Expires)
	p.KV(editedLoad(p, "--edited", "second", "third")...)
	assert.Equal(t, deadline, newestOf(p, "a").Expires)
	p.Step("POST write?key=a&last=3 < fourth")
	assert.Equal(t, deadline, newestOf(p, "a").Expires)
}

// editedLoad exports bucket B, and returns the command that loads the export with replacements.
func editedLoad(p *clitest.Place, flag string, replacements ...string) []string {
	export := p.KV("export", "B").Out
	args := []string{"load", "B", clitest.TempFile(p.T, "edited.jsonl", strings.NewReplacer(replacements...).Replace(export)), flag}
	if flag == "--original" {
		args = append(args, clitest.TempFile(p.T, "original.jsonl", export))
	}
	return args
}

func TestEditedValueGetsOnlyEditedAndContentHeaders(t *testing.T) {
	inDirectoryAndServer(t, func(t *testing.T, p *clitest.Place) {
		for _, flag := range []string{"--edited", "--original"} {
			for _, history := range []string{"1", "5"} {
				p.KV("add", "B", "--history", history)
				p.KV("put", "B", "a", "old", "--header", "Job: import", "--header", "Ticket: T7",
					"--header", "content-type: text/plain", "--header", "Content-Length: 3")
				p.KV("put", "B", "b", "same", "--header", "Schema: S1", "--header", "Ticket: T7")
				load := editedLoad(p, flag, `"old"`, `"newer"`, "T7", "T8")
				const note = "do not keep these headers of earlier writes: Content-Length, Job."
				assert.Contains(t, p.KV(append(load, "--dry-run")...).Err, note)
				assert.Contains(t, p.KV(load...).Err, note)
				assert.Equal(t, headerMap{"content-type": {"text/plain"}, "Ticket": {"T8"}}, newestOf(p, "a").Headers)
				assert.Equal(t, headerMap{"Schema": {"S1"}, "Ticket": {"T8"}}, newestOf(p, "b").Headers)
				assert.Contains(t, p.KV(load...).Err, "Loaded 0 keys")
				p.Step("del B -f")
			}
		}
	})
}

func TestEarlierLineIsRestoredWithItsHeaders(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	p.KV("put", "B", "a", "first", "--header", "Job: one")
	p.KV("put", "B", "a", "second", "--header", "Job: two")
	lines := strings.Split(strings.TrimSpace(p.KV("export", "B").Out), "\n")
	last := lines[slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, `"second"`) })]
	p.KV(editedLoad(p, "--original", last+"\n", "")...)
	assert.Equal(t, "first", *newestOf(p, "a").Value)
	assert.Equal(t, headerMap{"Job": {"one"}}, newestOf(p, "a").Headers)
}

func TestHeadersOfACopiedLineAreNamed(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B")
	p.KV("put", "B", "a", "old", "--header", "Job: import")
	load := editedLoad(p, "--original", `"key":"a"`, `"key":"b"`, `"old"`, `"new"`)
	assert.Contains(t, p.KV(load...).Err, "copied from earlier revisions: Job.")
}

func TestSameValueOfAnotherWriterDoesNotHideAnEditedHeader(t *testing.T) {
	t.Parallel()
	for flag, history := range map[string]string{"--original": "1", "--edited": "5"} {
		p := clitest.NewDirectory(t)
		p.KV("add", "B", "--history", history)
		p.KV("put", "B", "a", "old", "--header", "Ticket: T7")
		load := editedLoad(p, flag, `"old"`, `"new"`, "T7", "T8")
		p.KV("put", "B", "a", "new")
		assert.Equal(t, cli.StatusConflict, p.Try(load...).Status, flag)
	}
}
