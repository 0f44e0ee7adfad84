package kvbackup_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

// startFailing returns a backup of a new database that has saved its first point. All further
// attempts fail, because the database is closed. It must run in a bubble.
func startFailing(t *testing.T, repo string, opts kvbackup.Options) *kvbackup.Backup {
	db, _ := openShop(t)
	backup, err := kvbackup.Start(db, repo, opts)
	require.NoError(t, err)
	t.Cleanup(func() { _ = backup.Close() })
	synctest.Wait()
	require.NoError(t, db.Close())
	return backup
}

func TestStatusReportsAFailedSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backup := startFailing(t, t.TempDir(), manual)
		saved, err := backup.Status()
		require.NoError(t, err)
		time.Sleep(time.Minute)
		_, failure := backup.Save(t.Context())
		require.ErrorIs(t, failure, kv.ErrClosed)
		current, err := backup.Status()
		assert.Equal(t, failure, err)
		assert.Equal(t, saved, current)
	})
}

func TestCloseWaitsForOnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		isReported := false
		backup := startFailing(t, t.TempDir(), kvbackup.Options{Keep: time.Hour, OnError: func(error) {
			time.Sleep(time.Hour)
			isReported = true
		}})
		time.Sleep(time.Minute)
		assert.ErrorIs(t, backup.Close(), kv.ErrClosed, "the last point has failed too")
		assert.True(t, isReported)
	})
}

// The backup runs in a child process, because the default logger is global.
func TestErrorsAreLoggedOnceAMinuteByDefault(t *testing.T) {
	const childVariable = "KVBACKUP_TEST_CHILD"
	if os.Getenv(childVariable) != "" {
		synctest.Test(t, replaceDatabaseAndFail)
		return
	}
	program, err := os.Executable()
	require.NoError(t, err)
	child := exec.CommandContext(t.Context(), program, "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childVariable+"=1")
	output, err := child.CombinedOutput()
	require.NoError(t, err, "%s", output)

	messages := strings.Split(string(output), "ERROR kvbackup: the backup needs attention")[1:]
	require.Len(t, messages, 4, "the replacement, and the failures after 10, 70 and 130 seconds")
	assert.Contains(t, messages[0], kvbackup.ErrReplaced.Error())
	for _, message := range messages[1:] {
		assert.Contains(t, message, kv.ErrClosed.Error())
	}
}

// replaceDatabaseAndFail causes ErrReplaced, and then a failure every ten seconds.
func replaceDatabaseAndFail(t *testing.T) {
	repo := t.TempDir()
	opts := kvbackup.Options{Keep: time.Hour, Every: 10 * time.Second}
	first := startFailing(t, repo, opts)
	require.ErrorIs(t, first.Close(), kv.ErrClosed)
	time.Sleep(time.Second)
	startFailing(t, repo, opts)
	time.Sleep(135 * time.Second)
}

func TestABackupWaitsForADiskThatIsNotMounted(t *testing.T) {
	db, shop := openShop(t)
	disk := filepath.Join(t.TempDir(), "disk")
	repo := filepath.Join(disk, "repo")
	require.NoError(t, os.Mkdir(disk, 0o700))
	require.NoError(t, startAndClose(t, db, repo))
	require.NoError(t, os.Rename(disk, disk+".away"))
	require.NoError(t, os.Mkdir(disk, 0o700))

	backup, err := kvbackup.Start(db, repo, quiet)
	require.NoError(t, err, "the service starts")
	setPrice(t, shop, "4")
	_, err = backup.Save(t.Context())
	require.ErrorContains(t, err, "--force")
	require.NoError(t, os.Remove(disk), "nothing is under the mount point")

	require.NoError(t, os.Rename(disk+".away", disk))
	require.NoError(t, backup.Close())
	assert.Equal(t, "4", priceAt(t, repo, time.Time{}))
}

func TestRenewBeginsARemovedRepositoryAgain(t *testing.T) {
	db, shop := openShop(t)
	setPrice(t, shop, "3")
	repo := t.TempDir()
	require.NoError(t, startAndClose(t, db, repo))
	require.NoError(t, os.RemoveAll(repo))
	backup, err := kvbackup.Start(db, repo, quiet)
	require.NoError(t, err)
	require.ErrorContains(t, backup.Close(), "Options.Renew")

	backup, err = kvbackup.Start(db, repo, kvbackup.Options{Keep: time.Hour, Renew: true})
	require.NoError(t, err)
	require.NoError(t, backup.Close())
	assert.Equal(t, "3", priceAt(t, repo, time.Time{}))
}

func TestARunningBackupListsItsRepositoryInAReplacedDatabase(t *testing.T) {
	dir := t.TempDir()
	first, err := kv.Open(dir)
	require.NoError(t, err)
	setPrice(t, createBucket(t, first, "shop"), "3")
	require.NoError(t, first.Close())
	backup, err := kvbackup.Start(openWith(t, kv.OpenReadOnly, dir, kv.Live()), t.TempDir(), quiet)
	require.NoError(t, err)
	_, err = backup.Save(t.Context())
	require.NoError(t, err)

	require.NoError(t, os.RemoveAll(dir))
	createBucket(t, openWith(t, kv.Open, dir), "shop")
	require.NoError(t, backup.Close())
	assert.FileExists(t, filepath.Join(dir, ".repositories"))
}
