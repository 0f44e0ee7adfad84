package keys

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// lastWriteOf returns the time of the newest revision of a key, for --at.
func lastWriteOf(p *clitest.Place, key string) string {
	history := p.History(key)
	return ui.ExactTime(history[len(history)-1].Created)
}

func TestTimeSelectsTheExactStateInARepository(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		backups, save := saveTo(p)
		steps(p, "add B --history 5", "put B tea old", "put B gone old")
		save()
		steps(p, "put B tea good --header By:ann", "del B gone", "put B order paid")
		at := lastWriteOf(p, "order")
		steps(p, "put B tea bad", "put B extra bad")
		save()
		assert.Equal(t, "good", clitest.Done(t, backups, "", "get", "B", "tea", "--raw", "--at", at))
		assert.Equal(t, "order\ntea\n", clitest.Done(t, backups, "", "ls", "B", "--at", at))
		assert.Contains(t, clitest.Done(t, backups, "", "ls", "B", "--at", at, "--display-value"), "paid")
		assert.Contains(t, clitest.Done(t, backups, "", "diff", "B", "--at", at), "Differences in 2 keys")
		p.KV("revert", "B", "--from", backups, "--at", at, "--force")
		assert.Equal(t, "order,paid tea,good", p.Values())
	})
}

func TestTimeInABucketThatThePointBeforeItLacks(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	backups, save := saveTo(p)
	steps(p, "add A")
	save()
	steps(p, "add B --history 5", "put B tea good")
	at := lastWriteOf(p, "tea")
	steps(p, "put B tea bad")
	save()
	assert.Equal(t, "good", clitest.Done(t, backups, "", "get", "B", "tea", "--raw", "--at", at))
}

func TestLostWriteConcernsOnlyTheKeysThatItCanHaveChanged(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	backups, save := saveTo(p)
	steps(p, "add B", "put B counter 0", "put B tea old")
	save()
	steps(p, "put B tea good", "put B counter 1")
	at := lastWriteOf(p, "counter")
	steps(p, "put B counter 2")
	save()
	assert.Equal(t, "good", clitest.Done(t, backups, "", "get", "B", "tea", "--raw", "--at", at))
	r := clitest.RunIn(t, backups, "", "get", "B", "counter", "--at", at)
	assert.Equal(t, cli.StatusFailed, r.Status)
	assert.Contains(t, r.Err, "may have changed counter")
}

func TestKeyThatALostWriteHasCreatedIsNotTakenForAbsent(t *testing.T) {
	t.Parallel()
	for _, removal := range [][]string{{"purge B order -f"}, {"del B order", "compact B -f"}} {
		p := clitest.NewDirectory(t)
		backups, save := saveTo(p)
		steps(p, "add B --history 5", "put B tea old")
		save()
		steps(p, "put B order paid")
		at := lastWriteOf(p, "order")
		steps(p, removal...)
		save()
		r := p.Try("revert", "B", "--from", backups, "--at", at, "--force")
		assert.Equal(t, cli.StatusFailed, r.Status, removal)
		assert.Contains(t, r.Err, "may have changed order")
		assert.Equal(t, "old", clitest.Done(t, backups, "", "get", "B", "tea", "--raw", "--at", at))
	}
}

func TestTimeAfterTheLastPointOffersThatPoint(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	backups, save := saveTo(p)
	steps(p, "add B --history 5", "put B tea first")
	first := lastWriteOf(p, "tea")
	save()
	steps(p, "put B tea saved")
	save()
	steps(p, "put B tea unsaved")
	at := ui.ExactTime(time.Now())
	for _, args := range [][]string{
		{"get", "B", "tea", "--dir", backups, "--at", at},
		{"ls", "B", "tea", "--display-value", "--dir", backups, "--at", at},
		{"diff", "B", "tea", "--dir", backups, "--at", first, "--until", at},
		{"revert", "B", "--from", backups, "--dir", p.Dir, "--at", at, "--force"},
	} {
		r := clitest.RunWith(t, args, "")
		assert.Equal(t, cli.StatusFailed, r.Status, args)
		assert.Equal(t, "unsaved", p.KV("get", "B", "tea", "--raw").Out)
		_, line, found := strings.Cut(strings.TrimSpace(r.Err), "can lack later writes: kv ")
		require.True(t, found, r.Err)
		assert.Regexp(t, `\bsaved\b`, clitest.Succeeded(t, clitest.RunWith(t, clitest.Words(line), "")).Out)
	}
}

func TestOnlyOneKeyNeedsNoTimeInARepository(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	backups, save := saveTo(p)
	steps(p, "add B", "put B a saved", "put B b saved")
	save()
	steps(p, "put B a later", "put B b later")
	for _, keys := range [][]string{nil, {"*"}, {"--prefix", "a"}, {"--until", "now"}} {
		r := p.Try(append([]string{"revert", "B", "--from", backups, "--force"}, keys...)...)
		assert.Equal(t, cli.StatusUsage, r.Status, keys)
	}
	p.KV("revert", "B", "a", "--from", backups, "--force")
	assert.Equal(t, "a,saved b,later", p.Values())
	p.KV("revert", "B", "--from", backups, "--at", "now", "--force")
	assert.Equal(t, "a,saved b,saved", p.Values())
}

func TestUnfinishedReadsAndRollbacksOfThePastFail(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	steps(p, "add B --history 2", "put B milk 1", "put B tea good", "put B tea 1 --header Job:x", "put B tea 2 --header Job:x")
	for _, line := range []string{"ls B --at 2", "revert B --at 2 --partial -f", "revert B --at 2 --by Job:x --partial -f"} {
		assert.Equal(t, cli.StatusFailed, p.Try(clitest.Words(line)...).Status, line)
	}
	assert.Equal(t, "milk\n", p.KV("ls", "B", "--at", "2", "--prefix", "mi").Out)
}
