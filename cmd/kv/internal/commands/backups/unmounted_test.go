package backups_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// removeVisible does what "rm -rf dir/*" does.
func removeVisible(t *testing.T, dirs ...string) {
	for _, dir := range dirs {
		names, err := filepath.Glob(filepath.Join(dir, "[^.]*"))
		require.NoError(t, err)
		for _, name := range names {
			require.NoError(t, os.RemoveAll(name))
		}
	}
}

func TestARestoredOrNewDatabaseBeginsARepositoryInAnEmptiedDirectory(t *testing.T) {
	t.Parallel()
	s := newSite(t, clitest.NewDirectory)
	s.run("add B", "put B k v")
	s.save()
	archive := clitest.ArchiveOf(t, s.Dir)
	removeVisible(t, s.points)
	assert.Contains(t, s.Try("backup", s.points, "--keep", "24h").Err, "the repository is gone")
	for _, begin := range [][]string{{"restore", archive}, {"add", "other"}} {
		removeVisible(t, s.Dir, s.points)
		s.KV(begin...)
		s.KV("backup", s.points, "--keep", "24h")
	}
}

func TestTheBackupOfAServerCreatesNothingUnderAMountPoint(t *testing.T) {
	t.Parallel()
	server, disk := clitest.NewServer(t), t.TempDir()
	server.KV("add", "B")
	points, replicas := filepath.Join(disk, "points"), filepath.Join(disk, "replicas")
	backup := []string{"backup", points, "--replica-dir", replicas, "--keep", "1h"}
	server.KV(backup...)

	removeVisible(t, points, replicas)
	server.KV(backup...) // the disk is there, and has a new database
	require.NoError(t, os.RemoveAll(replicas))
	server.KV(backup...) // only the replicas are lost

	removeVisible(t, disk)
	assert.Contains(t, server.Try(backup...).Err, "Check that their disk is mounted")
	created, err := os.ReadDir(disk)
	require.NoError(t, err)
	assert.Empty(t, created)
	server.KV(append(backup, "--force")...)

	removeVisible(t, disk)
	server.KV("backup", points, "--replica-dir", t.TempDir(), "--keep", "1h") // new replicas have had no repository
	removeVisible(t, disk)
	other := clitest.NewServer(t)
	other.KV("add", "B")
	other.KV(backup...) // nor has another server
}
