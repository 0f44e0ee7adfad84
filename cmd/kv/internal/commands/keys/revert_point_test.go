package keys

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func TestRevisionOfARecreatedBucketNeverSelectsTheOldOne(t *testing.T) {
	t.Parallel()
	for name, history := range map[string]string{"new write is saved": "5", "both writes are lost": "1"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := clitest.NewDirectory(t)
			backups, save := saveTo(p)
			steps(p, "add B", "put B a old", "put B b old", "put B n 3", "put B n 4", "put B n 5", "compact B -f")
			save()
			steps(p, "del B -f", "add B --history "+history, "put B a good", "put B b good", "put B c good",
				"put B a bad", "put B c bad", "compact B -f")
			save()
			assert.Contains(t, p.Try("revert", "B", "--from", backups, "--at", "3", "--force").Err, ambiguousRevision)
			assert.Equal(t, "a,bad b,good c,bad", p.Values())
		})
	}
}

func TestRangeBeginsAtItsTimeBetweenTwoPoints(t *testing.T) {
	t.Parallel()
	const before, idle, after = "recreated before", "idle", "recreated after"
	for _, name := range []string{"plain", before, idle, after} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := clitest.NewDirectory(t)
			backups, save := saveTo(p)
			steps(p, "add B --history 5", "put B a 1", "put B a 2", "put B a 3", "put B a 4")
			save()
			if name == before {
				steps(p, "del B -f", "add B --history 5")
				save()
			}
			steps(p, "put B a good", "put B new good")
			if name == idle {
				save()
			}
			at := ui.ExactTime(time.Now())
			steps(p, "put B a bad", "put B new bad")
			until := ui.ExactTime(time.Now())
			steps(p, "put B late mine")
			save()
			if name == after {
				steps(p, "del B -f", "add B --history 5")
				save()
				steps(p, "put B a bad", "put B new bad")
				until = ui.ExactTime(time.Now())
				steps(p, "put B late mine")
				save()
			}
			differences := p.KV("diff", "B", "--from", backups, "--at", at, "--until", until).Out
			assert.Contains(t, differences, "Differences in 2 keys")
			assert.Regexp(t, `new +│ good +│ bad `, differences)
			said := p.KV("revert", "B", "--from", backups, "--at", at, "--until", until, "--force").Err
			assert.NotContains(t, said, "Warning")
			assert.Equal(t, "a,good late,mine new,good", p.Values())
		})
	}
}

func TestRangeFailsIfALostWriteCanPrecedeItsTime(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	backups, save := saveTo(p)
	steps(p, "add B", "put B a old")
	save()
	steps(p, "put B a good")
	at := ui.ExactTime(time.Now())
	steps(p, "put B a bad", "compact B -f")
	save()
	r := p.Try("revert", "B", "--from", backups, "--at", at, "--until", "3", "--force")
	assert.Contains(t, r.Err, "cannot prove the state at "+at)
	assert.NotZero(t, r.Status)
	assert.Equal(t, "a,bad", p.Values())
}

func TestDiffDoesNotShowAnExpiredValueAsAbsent(t *testing.T) {
	t.Parallel()
	s := clitest.StartService(t)
	p := &clitest.Place{T: t, Dir: s.Dir, Flags: []string{"--dir", s.Dir}}
	backups, save := saveTo(p)
	addBallast(p)
	steps(p, "put B lease one")
	save()
	_, err := s.Bucket.PutString(t.Context(), "lease", "two", kv.KeyTTL(time.Millisecond))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return p.Try("get", "B", "lease").Status != 0 }, clitest.Patience, time.Millisecond)
	steps(p, "put B other 1", "put B lease three", "put B other 2")
	save()
	for _, flags := range [][]string{{"--at", "2", "--until", "4"}, {"--at", "3", "--until", "6"}} {
		r := clitest.RunWith(t, append([]string{"diff", "B", "--dir", backups}, flags...), "")
		assert.Contains(t, r.Out, "Differences in 1 key", flags)
		assert.Contains(t, r.Err, "Not compared, because a value has expired: lease\n", flags)
	}
}

func TestDiffShowsTheDeletionOfAKeyThatOnceHadATTL(t *testing.T) {
	t.Parallel()
	s := clitest.StartService(t)
	p := &clitest.Place{T: t, Dir: s.Dir, Flags: []string{"--dir", s.Dir}}
	backups, save := saveTo(p)
	addBallast(p)
	_, err := s.Bucket.PutString(t.Context(), "plan", "trial", kv.KeyTTL(time.Nanosecond))
	require.NoError(t, err)
	steps(p, "put B plan permanent")
	save()
	steps(p, "del B plan -f")
	save()
	status, err := s.Bucket.Status(t.Context())
	require.NoError(t, err)
	r := clitest.RunIn(t, backups, "", "diff", "B", "--at", fmt.Sprint(status.Newest-1), "--until", fmt.Sprint(status.Newest))
	assert.Regexp(t, `plan +│ permanent +│ \(no value\)`, r.Out, r.Err)
}

func TestDiffWithAnEndLeavesOutAValueThatHasExpiredInAnArchive(t *testing.T) {
	t.Parallel()
	var p *clitest.Place
	var archive string
	for ttl := time.Second; ; ttl *= 2 { // on a slow machine, the lease can expire before it is replaced
		p = clitest.NewDirectory(t)
		archive = filepath.Join(t.TempDir(), "backup.tar")
		began := time.Now()
		steps(p, "add B --history 5", "put B lease one --ttl "+ttl.String())
		p.KV("backup", archive)
		steps(p, "put B lease two")
		if time.Since(began) < ttl {
			break
		}
	}
	steps(p, "put B other 1", "put B lease three")
	hasExpired := func() bool {
		return clitest.RunWith(t, []string{"get", "B", "lease", "--dir", archive}, "").Status != 0
	}
	require.Eventually(t, hasExpired, clitest.Patience, 100*time.Millisecond)
	r := p.KV("diff", "B", "--from", archive, "--until", "3")
	assert.NotContains(t, r.Out, "lease")
	assert.Contains(t, r.Err, "has expired: lease\n")
}

func TestRevisionInAnArchiveAsksForARepository(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	archive := filepath.Join(t.TempDir(), "backup.tar")
	steps(p, "add B", "put B a 1")
	p.KV("backup", archive)
	for _, command := range []string{"diff", "revert"} {
		assert.Contains(t, p.Try(command, "B", "--from", archive, "--at", "1").Err, "--at needs a repository")
	}
}

func TestEndAsARevisionNeedsTheBucketOfANATSBackup(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		backup := filepath.Join(t.TempDir(), "nats")
		steps(p, "add B --history 3", "put B a good")
		p.KV("export", "B", "--nats", backup)
		steps(p, "put B a bad")
		p.KV("revert", "B", "--from", backup, "--until", "2", "--force")
		assert.Equal(t, "a,good", p.Values())

		steps(p, "del B -f", "add B --history 3", "put B a other")
		assert.Contains(t, p.Try("revert", "B", "--from", backup, "--until", "1", "--force").Err, "Give --until a time")
		assert.Equal(t, "a,other", p.Values())
	})
}
