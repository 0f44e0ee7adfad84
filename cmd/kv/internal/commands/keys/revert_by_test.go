package keys

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// job runs commands with the header Job:sweeper.
func job(p *clitest.Place, lines ...string) {
	for _, line := range lines {
		p.Step(line + " --header Job:sweeper")
	}
}

func serviceWithHistory(t *testing.T, history int) (*clitest.Service, *clitest.Place) {
	s := clitest.StartService(t) // closing the directory would compact it
	p := &clitest.Place{T: t, Dir: s.Dir, Flags: []string{"--dir", s.Dir}}
	p.Step(fmt.Sprint("edit B -f --history ", history))
	addBallast(p)
	return s, p
}

// valuesBesideBallast is Place.Values without the key of addBallast.
func valuesBesideBallast(p *clitest.Place) string {
	var pairs []string
	for pair := range strings.FieldsSeq(p.Values()) {
		if !strings.HasPrefix(pair, "ballast,") {
			pairs = append(pairs, pair)
		}
	}
	return strings.Join(pairs, " ")
}

func TestByUndoesOnlyTheLastRunOfAWriter(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		steps(p, "add B --history 10", "put B twice old", "put B edited old", "put B deleted old", "put B mixed old", "put B racing old")
		job(p, "put B twice bad", "put B edited bad", "del B deleted -f", "put B created bad", "put B mixed bad", "put B racing bad", "put B skip bad")
		steps(p, "put B fresh good", "put B mixed good", "put B other good", "put B edited good")
		job(p, "put B twice worse", "del B fresh -f", "put B mixed worse")

		const line = "revert B --at 1h --by Job:sweeper --except skip"
		assert.Regexp(t, `twice +│ \d{4}-\d\d-\d\d [^│]+│ worse +│ old `, p.KV(clitest.Words(line+" --dry-run")...).Out)
		var changes []changeDocument
		require.NoError(t, json.Unmarshal([]byte(p.KV(clitest.Words(line+" --dry-run --json")...).Out), &changes))
		assert.Len(t, changes, 6)

		said := confirming(t, p, clitest.Words(line), func(string) { p.Step("put B racing good") })
		assert.Equal(t, []string{"edited", "racing"}, namedIn(said, "Left alone"))
		assert.Equal(t, []string{"mixed"}, namedIn(said, "Check afterwards"))
		assert.NotContains(t, said, "other")
		assert.Equal(t, "deleted,old edited,good fresh,good mixed,good other,good racing,good skip,bad twice,old", p.Values())
		assert.Contains(t, p.Step(line+" -f"), "is left to undo")
		require.True(t, runAdvice(t, said))
		assert.Equal(t, "created,bad edited,good mixed,worse other,good racing,good skip,bad twice,worse", p.Values())
	})
}

func TestInvalidUsesOfByChangeNothing(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	archive := filepath.Join(t.TempDir(), "a.tar")
	steps(p, "add B --history 2", "put B a 1", "put B b 1 --header Author:ann")
	job(p, "put B a 2", "put B a 3")
	p.KV("backup", archive)
	for line, reason := range map[string]string{
		"revert B --by Job:sweeper":                          "--by needs --at",
		"revert B a 1 --by Job:sweeper":                      "--by needs --at",
		"revert B --at 1 --by sweeper":                       "a name, a colon and a value",
		"revert B --at 9 --by Job:sweeper":                   "after the newest revision",
		"revert B --at 1 --until 9 --by Job:sweeper":         "after the newest revision",
		"revert B --at 0 --by job:sweeper":                   "these headers: 'Job: sweeper', 'Author: ann'\n",
		"revert B c --at 1 --by Job:sweeper":                 "have no headers",
		"revert B --at 1 --by Job:sweeper":                   "has not kept the state before 'Job: sweeper' (1 key): a\n",
		"revert B --at 1 --by Job:sweeper --from " + archive: "must be a repository",
		"revert B --at 1 --by Job:sweeper --from missing":    "missing",
	} {
		assert.Contains(t, strings.ReplaceAll(p.Step("!"+line+" -f"), `"`, "'"), reason, line)
	}
	assert.Equal(t, []string{"a"}, namedIn(p.Step("!revert B --at 1 --by Job:sweeper --partial -f"), "Left out"))
	p.Step("revert B --at 1 --by Job:sweeper --except a -f")
	assert.Equal(t, "a,3 b,1", p.Values())
}

func TestByTakesTrimmedStatesFromARepository(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		backups, save := saveTo(p)
		steps(p, "add B --marker-ttl 1s", "put B a old", "put B b old --header Author:ann", "put B c old", "put B d old", "create B token old --ttl 1h")
		deadline := p.History("token")[0].Expires
		save()
		p.Step("put B a good")
		save()
		job(p, "put B a bad", "put B c bad", "put B token bad")
		save()
		steps(p, "put B c good", "put B d good")
		job(p, "put B a worse", "del B b -f", "put B new bad") // no point has these

		said := p.KV("revert", "B", "--at", "1h", "--by", jobHeader, "--from", backups, "-f").Err
		assert.Equal(t, []string{"c"}, namedIn(said, "Left"))
		assert.Equal(t, "a,good b,old c,good d,good token,old", p.Values())
		assert.Equal(t, []string{"ann"}, p.History("b")[0].Headers["Author"])
		assert.WithinDuration(t, deadline, p.History("token")[0].Expires, time.Minute)
	})
}

func TestByRestoresNoErasedOrExpiredValue(t *testing.T) {
	t.Parallel()
	s, p := serviceWithHistory(t, 1)
	backups, save := saveTo(p)
	steps(p, "put B erased secret", "put B kept old", "put B token old --ttl 1ms")
	save()
	_, err := s.Bucket.Erase(t.Context(), "erased", 4)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return p.Try("get", "B", "token").Status != 0 }, clitest.Patience, time.Millisecond)
	save()
	job(p, "put B erased bad", "put B kept bad", "put B token bad")
	save()
	p.KV("revert", "B", "--at", "4", "--by", jobHeader, "--from", backups, "-f")
	assert.Equal(t, "kept,old", valuesBesideBallast(p))
}

func TestLostWriteFailsOnlyTheRunsThatItCanPrecede(t *testing.T) {
	t.Parallel()
	s, p := serviceWithHistory(t, 1)
	backups, save := saveTo(p)
	steps(p, "put B early old", "put B doubt old", "put B late old", "put B gone old")
	save()
	job(p, "put B early bad")
	p.Step("put B doubt good")
	job(p, "del B gone -f", "put B doubt bad")
	require.NoError(t, compactAll(t, s.Bucket))
	save()
	job(p, "put B late bad", "put B gone bad")
	save()
	words := []string{"revert", "B", "--at", "5", "--by", jobHeader, "--from", backups, "-f"}
	assert.Contains(t, p.Try(words...).Err, "(2 keys): doubt, gone\n")
	p.KV(append(words, "--partial")...)
	assert.Equal(t, "doubt,bad early,old gone,bad late,old", valuesBesideBallast(p))
}

func TestKeyThatLooksNewAfterItsMarkerIsGoneIsNotDeleted(t *testing.T) {
	t.Parallel()
	s, p := serviceWithHistory(t, 5)
	backups, save := saveTo(p)
	steps(p, "put B a good", "put B b good")
	job(p, "del B a -f", "del B b -f")
	save()
	require.NoError(t, s.Bucket.PurgeDeletes(t.Context(), 0))
	job(p, "put B a bad")
	for _, at := range []string{"1", "3"} { // before and after the key was created
		assert.Contains(t, p.Step("!revert B --by Job:sweeper -f --at "+at), "(1 key): a\n")
	}
	said := p.KV("revert", "B", "--at", "1", "--by", jobHeader, "--from", backups, "-f").Err
	assert.Equal(t, []string{"b"}, namedIn(said, "Left alone, because deleted at an unknown time"))
	assert.Equal(t, "a,good", valuesBesideBallast(p))
}

func TestByTakesNoStateFromAnotherPast(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	backups, save := saveTo(p)
	steps(p, "add B", "put B a abandoned")
	save()
	steps(p, "del B -f", "add B", "put B a good")
	job(p, "put B a bad")
	words := []string{"revert", "B", "--at", "1", "--by", jobHeader, "--from", backups, "-f"}
	assert.Contains(t, p.Try(words...).Err, "are not those of bucket B")
	p.Step("put B b good")
	save()
	job(p, "put B b bad")
	p.KV(append(words, "--partial")...)
	assert.NotContains(t, p.Values(), "abandoned")
	assert.Contains(t, p.Values(), "b,good")
}

func TestPreviewOfARangeOffersItsWriters(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B --history 5")
	const hostile = "Job: it's $(a) `b`; c"
	loadKeys(p, "a.", 3, "bad", "--header", hostile)
	loadKeys(p, "b.", 2, "good", "--header", "Author: ann", "--header", "Color: \x1b[31m")
	steps(p, "put B c.1 good --header Request:1", "put B c.2 good --header Request:2")
	said := p.Step("revert B --at 0 --dry-run")
	assert.Regexp(t, `add:\n  --by .Job: it.*  3 of 7 keys\n  --by .Author: ann.  2 of 7 keys\n$`, said)
	assert.NotContains(t, p.Step("revert B --at 0 --by Author:ann --dry-run"), "--by")
	p.KV("revert", "B", "--at", "0", "--by", hostile, "-f")
	assert.Equal(t, "b.0,good b.1,good c.1,good c.2,good", p.Values())
}

func TestRangeNamesOnlyTheKeysThatCanHoldItsData(t *testing.T) {
	t.Parallel()
	for _, history := range []int{1, 5} {
		_, p := serviceWithHistory(t, history)
		backups, save := saveTo(p)
		steps(p, "put B edited old", "put B other old", "put B plain old")
		save()
		steps(p, "put B edited bad", "put B plain bad")
		save()
		steps(p, "put B edited good", "put B other good")
		loadKeys(p, "new.", 3, "good")
		words := []string{"revert", "B", "--at", "4", "--until", "6", "--dry-run"}
		if history == 1 {
			words = append(words, "--from", backups)
		}
		said := p.KV(words...).Err
		assert.Equal(t, []string{"edited"}, namedIn(said, "Left"))
		assert.Contains(t, said, "Not affected, because written only after revision 6: 4 keys")
	}
}

func TestRangeAfterARestoreDoesNotDependOnANanosecond(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	backups, save := saveTo(p)
	lastPoint := func() time.Time {
		var writes []struct{ Saved time.Time }
		require.NoError(t, json.Unmarshal([]byte(clitest.Done(t, backups, "", "history", "B", "--json")), &writes))
		return writes[len(writes)-1].Saved
	}
	steps(p, "add B --history 5", "put B other old", "put B price good")
	save()
	first := lastPoint()
	p.Step("put B other new")
	save()
	second := lastPoint()
	p = clitest.NewDirectory(t)
	p.KV("restore", backups, "--at", ui.ExactTime(first))
	p.KV("backup", backups, "--keep", "1h")
	p.Step("put B price bad")
	for _, at := range []time.Time{second, second.Add(time.Nanosecond)} {
		out := p.KV("revert", "B", "--from", backups, "--at", ui.ExactTime(at), "--until", "now", "--dry-run").Out
		assert.Contains(t, out, "price")
		assert.NotContains(t, out, "other")
	}
}

// No later revision shows that the last writes of the job are missing.
func TestByNamesKeysThatTheLastWritesHaveRemoved(t *testing.T) {
	t.Parallel()
	s, p := serviceWithHistory(t, 5)
	backups, save := saveTo(p)
	steps(p, "put B a old", "put B b old")
	save()
	job(p, "put B a bad", "del B b -f")
	save()
	b, err := s.DB.Bucket(t.Context(), "B")
	require.NoError(t, err)
	require.NoError(t, b.PurgeDeletes(t.Context(), -time.Second))

	const line = "revert B --at 1h --by Job:sweeper --dry-run"
	assert.Contains(t, p.Step(line), "without a delete marker")
	assert.Equal(t, []string{"b"}, namedIn(p.KV(append(clitest.Words(line), "--from", backups)...).Err, "Left alone"))
}

func TestByNamesAKeyWhoseTrimmedWriteMayBeOfTheJob(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		steps(p, "add B --history 3", "put B a old", "put B quiet 1")
		job(p, "put B a bad", "put B hot bad")
		steps(p, "put B hot 1", "put B hot 2", "put B hot 3", "put B quiet 2")
		for _, at := range []string{"1h", "2"} {
			said := p.Step("revert B --by Job:sweeper --dry-run --at " + at)
			assert.Equal(t, []string{"hot"}, namedIn(said, "Left alone"), at)
		}
	})
}

// A marker that has expired while the directory had no writer still names its key, but has no headers.
func TestByMentionsADeleteWhoseMarkerHasJustExpired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := clitest.NewDirectory(t)
		steps(p, "add B --history 5 --delete-marker-ttl 1m", "put B a good", "put B b good")
		job(p, "put B a bad", "del B b -f")
		time.Sleep(time.Hour)
		words := []string{"revert", "B", "--at", "2", "--by", jobHeader, "--dry-run"}
		assert.Contains(t, p.KV(words...).Err, "if a key has disappeared")
		assert.NotContains(t, p.KV(append(words, "a")...).Err, "if a key has disappeared")
	})
}
