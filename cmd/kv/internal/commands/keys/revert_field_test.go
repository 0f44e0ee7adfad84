package keys

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/kvundo"
)

func TestFieldKeepsAllOtherWrites(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		p.Step("add B --history 10")
		putPrice(p, "", 9, 1, "deleted", "edited", "quiet", "repriced")
		putPrice(p, "", 9, 2, "quiet") // a good write within the range
		putPrice(p, "Author: ann", 0, 2, "edited", "new", "quiet", "repriced")
		p.Step("del B deleted -f")
		putPrice(p, "", 0, 3, "edited")
		putPrice(p, "", 5, 2, "repriced")
		const line = "revert B --at 4 --until 10 --field price "

		var documents []changeDocument
		require.NoError(t, json.Unmarshal([]byte(p.KV(clitest.Words(line+"--dry-run --json")...).Out), &documents))
		reasons := map[string]kvundo.Reason{}
		for _, d := range documents {
			reasons[d.Now.Key] = d.LeftAlone
		}
		assert.Equal(t, map[string]kvundo.Reason{"edited": "", "quiet": "", "repriced": "conflict", "deleted": "no_object", "new": "no_object"}, reasons)

		before := p.Values()
		said := p.Step(line + "-f")
		assert.Equal(t, recordOf(9, 3), valueIn(p, "edited"))
		assert.Equal(t, recordOf(9, 2), valueIn(p, "quiet"))
		assert.Equal(t, recordOf(5, 2), valueIn(p, "repriced"))
		assert.Equal(t, recordOf(0, 2), valueIn(p, "new"))
		assert.Equal(t, []string{"deleted", "new"}, namedIn(said, "Left alone"))
		assert.Equal(t, []string{"repriced"}, namedIn(said, "Check afterwards, because the field price"))
		history := p.History("quiet")
		assert.Equal(t, []string{"ann"}, history[len(history)-1].Headers["Author"])
		assert.NotContains(t, p.Step(line+"-f"), "Changed", "a second run")
		require.True(t, runAdvice(t, said))
		assert.Equal(t, before, p.Values())
	})
}

func TestFieldComesFromAnyBackup(t *testing.T) {
	t.Parallel()
	for _, p := range []*clitest.Place{clitest.NewDirectory(t), clitest.NewServer(t)} {
		p.Step("add B --history 1")
		addBallast(p)
		putPrice(p, "", 9, 1, "busy", "quiet")
		archive := filepath.Join(t.TempDir(), "night.tar")
		p.KV("backup", archive)
		backups, save := saveTo(p)
		save()
		putPrice(p, jobHeader, 0, 1, "busy", "quiet")
		save()
		putPrice(p, "", 0, 2, "busy", "busy")
		save()
		changed := func(flags ...string) (keys []string, said string) {
			r := p.KV(append(clitest.Words("revert B --field price --dry-run --json"), flags...)...)
			var documents []changeDocument
			require.NoError(t, json.Unmarshal([]byte(r.Out), &documents))
			for _, d := range documents {
				keys = append(keys, strings.TrimSpace(d.Now.Key+" "+string(d.LeftAlone)))
			}
			return keys, r.Err
		}
		for _, flags := range [][]string{
			{"--from", archive}, {"--from", backups, "--at", "3"},
			{"--from", backups, "--at", "3", "--until", "5"}, {"--from", backups, "--at", "3", "--by", jobHeader},
		} {
			keys, _ := changed(flags...)
			assert.Equal(t, []string{"busy", "quiet"}, keys, flags)
		}
		keys, said := changed("--from", archive, "--until", "now")
		assert.Equal(t, []string{"busy", "quiet"}, keys, said)
		keys, said = changed("--from", archive, "--by", jobHeader)
		assert.Equal(t, []string{"quiet", "busy unknown_writes"}, keys, "the archive lacks the job's write")
		assert.Equal(t, []string{"busy"}, namedIn(said, "Left alone"))

		assert.Contains(t, p.Step("!revert B --at 3 --field price -f"), "has not kept the state")
		p.KV("revert", "B", "--field", "price", "--from", archive, "-f")
		assert.Equal(t, recordOf(9, 2), valueIn(p, "busy"))
	}
}

func TestInvalidUsesOfFieldChangeNothing(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	putPrice(p, "", 9, 1, "a")
	backups, save := saveTo(p)
	save()
	putPrice(p, "", 0, 1, "a")
	before := p.Values()
	for line, reason := range map[string]string{
		"":                                   "--field needs --at",
		"--from " + backups:                  "--field needs --at",
		"a 1":                                "a revision of the key",
		"--at 1 --field size.":               "a field is a name",
		"--at 1 --field prize":               "--field names prize, which no selected key has\nFields that differ: price 1 key",
		"--at 1 --field P --from " + backups: "--field names P",
		"--at 1 --by Job:typo":               "no write in the range has the header",
		"--at 1h":                            "did not exist",
		"--at 1 --until 3":                   "after the newest revision",
		"--at 3":                             "after the newest revision",
	} {
		assert.Contains(t, p.Step("!revert B --field price -f "+line), reason)
	}
	assert.Equal(t, before, p.Values())
}

func TestPreviewCountsTheFieldsThatDiffer(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	putPrice(p, "", 9, 1, "a", "b")
	putPrice(p, "", 0, 1, "a", "b")
	said := p.Step("revert B --at 2 --dry-run")
	assert.Contains(t, said, "Fields that differ: price 2 keys\n")
	assert.NotContains(t, said, "--field")

	putPrice(p, "", 0, 2, "b")
	assert.Contains(t, p.Step("revert B --at 2 --dry-run"), "price 2 keys, note 1\nTo restore only some of them, add --field")

	for _, price := range []int{9, 0} {
		for key := range 4 {
			p.KV("put", "B", fmt.Sprint("large.", key), fmt.Sprintf(`{"price":%d,"text":%q}`, price, strings.Repeat("x", 400_000)))
		}
	}
	assert.Contains(t, p.Step("revert B large.> --at 9 --dry-run"), "Fields that differ in a sample of 2 keys: price 2 keys\n")
}

func TestPreviewCountsTheFieldsOfKeysThatAreLeftAlone(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	addBallast(p)
	putPrice(p, "", 9, 1, "a", "b", "outside")
	backups, save := saveTo(p)
	save()
	putPrice(p, "", 0, 1, "a", "b")
	putPrice(p, "", 0, 2, "a", "b", "outside")
	save()
	for _, from := range []string{"", " --from " + backups} {
		line := "revert B --at 4 --until 6 --dry-run" + from
		said := p.Step(line)
		assert.Contains(t, said, "Fields that are left alone, and differ: note 2 keys, price 2\n")
		assert.Contains(t, said, "add --field")
		assert.Contains(t, p.Step(line+" --except a"), "note 1 key, price 1\n")
	}
}

// The writes of a batch share a time, so only a revision can begin a range among them.
func TestFieldFromABackupWarnsOfMissedWrites(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	addBallast(p)
	putPrice(p, "", 9, 1, "a", "b", "c", "d")
	backups, save := saveTo(p)
	save()
	batch := fmt.Sprintf("a=%[1]s\nb=%[1]s\nc=%[1]s\n", recordOf(0, 1))
	clitest.Succeeded(t, p.Pipe(strings.NewReader(batch), "load B --format properties --header Job:sweeper"))
	archive := filepath.Join(t.TempDir(), "during.tar")
	p.KV("backup", archive)
	putPrice(p, jobHeader, 0, 1, "d")
	save()
	const line = "revert B --field price --by Job:sweeper --dry-run --from "

	for _, pattern := range []string{"", " *"} {
		said := p.Step(line + backups + " --at 7" + pattern)
		assert.Regexp(t, `misses 2 writes with the header just before it.* --at 5\n`, said)
		assert.NotContains(t, said, "To undo only the writes with one header")
	}
	assert.Regexp(t, `misses 3 writes with the header just before it.* an earlier backup\n`, p.Step(line+archive))
	assert.NotContains(t, p.Step(line+backups+" --at 5"), "the range misses")
}

func TestFieldFromABackupOfARecreatedBucket(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		p.Step("add B --history 5")
		putPrice(p, "", 9, 1, "a", "b")
		archive := filepath.Join(t.TempDir(), "night.tar")
		p.KV("backup", archive)
		steps(p, "del B -f", "add B --history 5")
		putPrice(p, jobHeader, 0, 1, "a", "b") // with the revisions that the archive has too
		putPrice(p, "", 0, 2, "b")
		p.KV("revert", "B", "--field", "price", "--by", jobHeader, "--from", archive, "-f")
		assert.Equal(t, recordOf(9, 1), valueIn(p, "a"))
		assert.Equal(t, recordOf(9, 2), valueIn(p, "b"))
	})
}

func TestFieldExplainsTheKeysThatItCannotRestore(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	for _, write := range [][2]string{
		{"a", `{"size":{"width":1}}`}, {"orphan", `{"size":{"width":1}}`},
		{"a", `{"size":{"width":0}}`}, {"orphan", `{}`}, {"new", `{"size":{"width":0}}`},
	} {
		p.KV("put", "B", write[0], write[1])
	}
	said := p.Step("revert B --at 2 --field size.width --except new --dry-run")
	assert.Contains(t, said, "or has lost its parent object (1 key): orphan\n")
	assert.Contains(t, said, "Left out by --except: new\n")
}

func TestMergeNamesItsGuesses(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	for key, values := range map[string][3]string{
		"dropped": {`{"limit":5,"n":1}`, `{"n":1}`, `{"limit":0,"n":2}`},
		"removed": {`{"admins":{"ann":true}}`, `{"admins":{"ann":false}}`, `{"admins":{}}`},
		"sure":    {`{"limit":5,"n":1}`, `{"limit":0,"n":1}`, `{"limit":0,"n":2}`},
	} {
		p.KV("put", "B", key, values[0])
		p.KV("put", "B", key, values[1], "--header", jobHeader)
		p.KV("put", "B", key, values[2])
	}
	said := p.Step("revert B --at 0 --by Job:sweeper --merge -f")
	assert.Equal(t, []string{"dropped"}, namedIn(said, "Check afterwards, because the field limit is restored"))
	assert.Equal(t, []string{"removed"}, namedIn(said, "Check afterwards, because the field admins.ann is restored"))
	assert.Equal(t, `{"limit":5,"n":2}`, valueIn(p, "dropped"))
}

func TestPreviewShowsWhatTheRangeUndoesAndMisses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := clitest.NewDirectory(t)
		p.Step("add B --history 9")
		putPrice(p, "", 9, 1, "a", "b", "c")
		putPrice(p, jobHeader, 0, 1, "a", "b", "c")
		time.Sleep(time.Hour)
		corrected := time.Now().Format(time.TimeOnly)
		putPrice(p, jobHeader, 12, 1, "b") // by hand, with the copied header
		time.Sleep(time.Hour)
		putPrice(p, "", 12, 2, "b")
		for _, flag := range []string{"--merge", "--field=price"} {
			assert.Regexp(t, `b +│ \S+ `+corrected, p.KV("revert", "B", "--at", "3", "--by", jobHeader, flag, "--dry-run").Out)
			assert.NotContains(t, p.Step("revert B --at 3 --until 6 --by Job:sweeper --dry-run "+flag), "the range misses")
			said := p.Step("revert B --at 4 --until 5 --by Job:sweeper --dry-run " + flag)
			assert.Regexp(t, `misses 1 write with the header just before it.* --at 3\n`, said)
			assert.Regexp(t, `misses 1 write with the header just after it.* --until 6\n`, said)
		}
	})
}

func TestExpiredMarkerIsNoReasonForALongerHistoryAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := clitest.NewDirectory(t)
		steps(p, "add B --history 5 --delete-marker-ttl 1s", "put B a 1", "put B b 1", "del B a -f")
		time.Sleep(time.Minute)
		assert.Contains(t, p.Step("!revert B --at 2 --dry-run"), "kv edit B --delete-marker-ttl")

		p = clitest.NewDirectory(t)
		steps(p, "add B --history 5", "put B a 1", "put B b 1", "del B a -f")
		p.WithDB(func(db *kv.DB) error {
			b, err := db.Bucket(t.Context(), "B")
			require.NoError(t, err)
			return b.PurgeDeletes(t.Context(), -time.Second)
		})
		assert.NotContains(t, p.Step("!revert B --at 2 --dry-run"), "--history")
	})
}

func TestUndoOfARollbackHasNoNoteAboutItsExceptions(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		steps(p, "add B --history 5", "put B a 1", "put B busy 1", "put B a 2", "put B busy 2")
		_, undo, _ := strings.Cut(p.Step("revert B --at 2 --except busy --except typo -f"), "To undo that: kv ")
		assert.Contains(t, undo, "--except busy")
		assert.NotContains(t, undo, "typo")
		said := clitest.Succeeded(t, clitest.RunWith(t, append(clitest.Words(undo), "--force"), "")).Err
		assert.NotContains(t, said, "Note: --except")
		assert.Equal(t, "2", valueIn(p, "a"))
	})
}

func TestRollbackByHeaderOnAServerWhoseNewestWriteIsGone(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	steps(p, "add B --history 5", "put B k good", "put B k bad --header Job:sweeper", "put B other 1")
	require.NoError(t, p.Stream().Purge(t.Context(), jetstream.WithPurgeSubject("$KV.B.other")))
	p.Step("revert B --at 1 --by Job:sweeper -f")
	assert.Equal(t, "good", valueIn(p, "k"))
}

func TestHistorySaysWhenItStopsNamingFields(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	const keys = 200
	for _, price := range []int{9, 0} {
		var rows strings.Builder
		for i := range keys {
			fmt.Fprintf(&rows, `k%d={"text":%q,"price":%d}`+"\n", i, strings.Repeat("x", 1000), price)
		}
		clitest.Succeeded(t, p.Pipe(strings.NewReader(rows.String()), "load B --format properties"))
	}
	r := p.KV("history", "B")
	named := strings.Count(r.Out, "price: 9")
	require.Less(t, named, keys)
	since := fmt.Sprint(keys + named)
	assert.Contains(t, r.Err, "continue with --since "+since+".")
	r = p.KV("history", "B", "--since", since)
	assert.Equal(t, keys-named, strings.Count(r.Out, "price: 9"))
	assert.Empty(t, r.Err)
}
