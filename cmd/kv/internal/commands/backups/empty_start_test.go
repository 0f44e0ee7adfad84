package backups_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/kvbackup"
)

// starter returns the start of a program that has a bucket B, and backs itself up.
func starter(t *testing.T, points string) func(*kv.DB) error {
	return func(db *kv.DB) error {
		if _, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "B", History: 5}); err != nil {
			return err
		}
		backup, err := kvbackup.Start(db, points, kvbackup.Options{Keep: time.Hour, OnError: func(error) {}})
		if err != nil {
			return err
		}
		return backup.Close()
	}
}

func TestRemedyOfAnEmptyStartWorksAsPrinted(t *testing.T) {
	t.Parallel()
	old, lost, points := clitest.NewDirectory(t), clitest.NewDirectory(t), filepath.Join(t.TempDir(), "backups")
	old.Step("add B --history 5")
	old.Step("put B invoice 7")
	clitest.SavePoint(t, old.Dir, points)
	start := starter(t, points)
	err := clitest.WriteTo(lost.Dir, start)
	require.ErrorIs(t, err, kvbackup.ErrReplaced)
	commands := clitest.Recommended(err.Error())
	require.Len(t, commands, 1)

	lost.WithDB(func(*kv.DB) error {
		assert.NotZero(t, clitest.RunWith(t, commands[0], "").Status, "the program still runs")
		return nil
	})
	clitest.Succeeded(t, clitest.RunWith(t, commands[0], ""))
	assert.Equal(t, old.History("invoice"), lost.History("invoice"))
	assert.NoError(t, clitest.WriteTo(lost.Dir, start))
	assert.Contains(t, clitest.RunWith(t, commands[0], "").Err, "is not empty")
}

func TestAProgramWithDefaultsStartsAfterEachRemedy(t *testing.T) {
	t.Parallel()
	for name, remedy := range map[string]func(s *site, old *clitest.Place, advice []string) (dir string){
		"the advice": func(s *site, old *clitest.Place, advice []string) string {
			clitest.Succeeded(s.T, clitest.RunWith(s.T, advice, ""))
			dir := advice[len(advice)-1]
			assert.Equal(s.T, "7", clitest.Done(s.T, dir, "", "get", "B", "counter", "--raw"))
			return dir
		},
		"a refill": func(s *site, _ *clitest.Place, _ []string) string {
			s.KV("refill", s.points, "--at", "now", "--force")
			return s.Dir
		},
		"a refill from an archive": func(s *site, old *clitest.Place, _ []string) string {
			s.KV("refill", clitest.ArchiveOf(s.T, old.Dir), "--force")
			return s.Dir
		},
		"an import": func(s *site, old *clitest.Place, _ []string) string {
			clitest.Done(s.T, s.Dir, old.KV("export", "B").Out, "import", "--into", "B")
			s.run("put B counter 100")
			return s.Dir
		},
		"a point": func(s *site, _ *clitest.Place, _ []string) string {
			s.save()
			return s.Dir
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, clitest.NewDirectory)
			s.run("add B --history 5", "put B counter 7", "put B invoice paid")
			old := s.Place
			s.lose()
			s.run("add B --history 5")
			clitest.Done(t, s.Dir, `{"key":"counter","value":"0"}`, "import", "--into", "B") // no export
			s.KV("refill", s.points, "--at", "now", "--dry-run")
			err := clitest.WriteTo(s.Dir, starter(t, s.points))
			require.ErrorIs(t, err, kvbackup.ErrReplaced)
			dir := remedy(s, old, clitest.Recommended(err.Error())[0])
			assert.NoError(t, clitest.WriteTo(dir, starter(t, s.points)))
		})
	}
}

func (s *site) monitor() clitest.Result { return s.Try("verify", s.points, "--max-age", "1h") }

// chains returns the directories of the chains in ascending order.
func (s *site) chains() []string {
	chains, err := filepath.Glob(filepath.Join(s.points, "*.chain"))
	require.NoError(s.T, err)
	return chains
}

// corruptFirstChain changes a byte before the trailer of the first full copy.
func (s *site) corruptFirstChain() {
	points, err := filepath.Glob(filepath.Join(s.chains()[0], "*.point"))
	require.NoError(s.T, err)
	data, err := os.ReadFile(points[0])
	require.NoError(s.T, err)
	data[0]++
	require.NoError(s.T, os.WriteFile(points[0], data, 0o600))
}

func TestMonitorFailsFromAWipeUntilTheEarlierChainsAreMovedOut(t *testing.T) {
	atBothSites(t, func(t *testing.T, s *site) {
		s.run("add B", "put B lost old")
		s.lose()
		s.run("add B", "put B k new")
		for range 2 {
			s.save()
			r := s.monitor()
			require.Equal(t, 1, r.Status)
			require.Contains(t, r.Err, "came back empty")
		}
		clitest.Succeeded(t, s.refill())
		s.save()
		require.Equal(t, 1, s.monitor().Status)

		s.lose()
		earlier := s.chains()
		s.run("add B")
		s.save()
		for _, chain := range earlier {
			require.Contains(t, s.monitor().Err, chain)
		}
		require.NotContains(t, s.monitor().Err, s.chains()[len(earlier)])
		for _, chain := range earlier {
			require.NoError(t, os.RemoveAll(chain))
		}
		clitest.Succeeded(t, s.monitor())
	})
}

func TestMonitorKeepsFailingOnceThePointsAfterAWipeArePruned(t *testing.T) {
	t.Parallel()
	s := newSite(t, clitest.NewDirectory)
	s.run("add B", "put B lost old")
	s.lose()
	s.run("add B")
	s.save()
	require.Equal(t, 1, s.monitor().Status)
	s.prune()
	require.Contains(t, s.KV("verify", s.points).Err, "too few points remain")
	assert.Contains(t, s.monitor().Err, "came back empty")
}

func TestMonitorReadsNoValuesAfterARestore(t *testing.T) {
	t.Parallel()
	s := newSite(t, clitest.NewDirectory)
	s.run("add B", "put B k good")
	archive := clitest.ArchiveOf(t, s.Dir)
	s.run("put B junk bad")
	s.lose()
	s.KV("restore", archive)
	require.Contains(t, s.save().Err, "went back")
	s.corruptFirstChain()
	clitest.Succeeded(t, s.monitor())
}
