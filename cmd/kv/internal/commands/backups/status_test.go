package backups_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func TestCopyOfADatabaseThatCameBackEmptyFails(t *testing.T) {
	t.Parallel()
	s := newSite(t, clitest.NewDirectory)
	restore := func(flags ...string) int {
		return clitest.NewDirectory(t).Try(append([]string{"restore", s.points}, flags...)...).Status
	}
	assert.Equal(t, cli.StatusNotFound, restore())
	s.run("add B", "put B order paid")
	s.lose()
	beforeLoss := ui.ExactTime(time.Now())
	s.run("add B", "put B started yes", "add C")
	s.save()
	assert.Equal(t, cli.StatusFailed, restore())
	assert.Equal(t, cli.StatusFailed, restore("--at", "now"))
	assert.Equal(t, cli.StatusDone, restore("--at", beforeLoss))
	assert.Equal(t, cli.StatusFailed, clitest.NewServer(t).Try("import", "--from-dir", s.points).Status)
	server := clitest.NewServer(t)
	assert.Equal(t, cli.StatusFailed, server.Try("import", "B", "--from-dir", s.points).Status)
	assert.Equal(t, "started,yes", server.Values())
	server.KV("import", "C", "--from-dir", s.points)

	clitest.Succeeded(t, s.refill())
	s.save()
	assert.Equal(t, cli.StatusDone, restore())
}

func TestRefillFailsOnlyForKeysOfTheNewestPoint(t *testing.T) {
	t.Parallel()
	const jobs = 12 // more than a refill compares without --dry-run
	s := newSite(t, clitest.NewDirectory)
	s.run("add shop", "put shop order paid")
	for i := range jobs {
		s.run(fmt.Sprint("add job", i))
	}
	s.save()
	for i := range jobs {
		s.run(fmt.Sprint("del --force job", i))
	}
	s.save()
	clitest.Succeeded(t, s.refill())

	s.Place = s.newPlace(t)
	assert.Equal(t, cli.StatusFailed, s.refill().Status, "without a directory")
	s.run("add shop")
	r := s.refill()
	assert.Equal(t, cli.StatusFailed, r.Status)
	assert.Contains(t, r.Err, "lacks buckets or keys of the newest point: shop")
}

func TestEntrypointStartsAfterARestoreOfAnEarlierPoint(t *testing.T) {
	t.Parallel()
	s := newSite(t, clitest.NewDirectory)
	s.run("add shop", "put shop tea good")
	s.save()
	good := ui.ExactTime(time.Now())
	s.run("put shop tea bad", "put shop extra bad", "add later")
	s.lose()
	s.KV("restore", s.points, "--at", good)
	clitest.Succeeded(t, s.refill())
	assert.Equal(t, map[string]string{"tea": "good"}, s.values("shop"))

	snapshot := clitest.NewDirectory(t)
	require.NoError(t, os.CopyFS(snapshot.Dir, os.DirFS(s.Dir)))
	s.run("put shop order paid")
	s.save()
	assert.Contains(t, snapshot.Try("refill", s.points, "--force").Err, "Error: "+snapshot.Dir+" lacks buckets or keys")
}

func TestRepairFailsIfItLosesSomething(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	for _, line := range []string{"add B --history 5", "put B token valid", "put B token REVOKED", "put B a 1", "put B b 2"} {
		p.Step(line)
	}
	repair := func() clitest.Result { return p.Try("repair", filepath.Join(t.TempDir(), "repaired")) }
	clitest.Succeeded(t, repair())

	clitest.CorruptText(t, filepath.Join(p.Dir, "*", "*.seg"), "REVOKED")
	r := repair()
	assert.Equal(t, cli.StatusFailed, r.Status)
	assert.Contains(t, r.Err, "revisions are lost")
	assert.NotContains(t, r.Err, "lost settings")

	manifests, err := filepath.Glob(filepath.Join(p.Dir, "*", "MANIFEST"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(manifests[0], []byte("x"), 0o600))
	assert.Contains(t, repair().Err, "lost settings")
}

func TestShorterKeepNeedsForceToRemovePoints(t *testing.T) {
	t.Parallel()
	s := newSite(t, clitest.NewDirectory)
	s.run("add B")
	s.save()
	for i := range 3 {
		s.run(fmt.Sprint("put B tick ", i))
		said := s.KV("backup", s.points, "--keep", "1ns").Err
		assert.Contains(t, said, "points stay for 24h")
		assert.NotContains(t, said, "Removed")
	}
	assert.Contains(t, s.saveKeeping("1ns").Err+s.saveKeeping("1ns").Err, "Removed the points")
}
