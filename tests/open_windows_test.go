package tests_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

// rootedPath changes the working directory, and returns a path without a drive. The system means the
// directory proper by it, and earlier releases have meant former.
func rootedPath(t *testing.T) (path, proper, former string) {
	proper = filepath.Join(t.TempDir(), "d")
	path = proper[len(filepath.VolumeName(proper)):] // not with slashes, which Wine takes for a path of Unix
	work := t.TempDir()
	t.Chdir(work)
	return path, proper, filepath.Join(work, path)
}

func createDatabaseWith(t *testing.T, dir, bucket string) {
	t.Helper()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	_, err = db.CreateBucket(t.Context(), kv.Config{Bucket: bucket})
	require.NoError(t, err)
	require.NoError(t, db.Close())
}

func TestRootedPathBeginsAtTheDrive(t *testing.T) {
	path, proper, former := rootedPath(t)
	createDatabaseWith(t, path, "b")
	require.DirExists(t, proper)
	require.NoDirExists(t, former)
}

func TestPathWithDriveBeginsAtItsWorkingDirectory(t *testing.T) {
	work := t.TempDir()
	t.Chdir(work)
	createDatabaseWith(t, filepath.VolumeName(work)+"data", "b")
	require.DirExists(t, filepath.Join(work, "data"))
}

func TestDatabaseOfAnEarlierReleaseIsFound(t *testing.T) {
	path, proper, former := rootedPath(t)
	requireOpens := func(bucket, warning string) {
		t.Helper()
		live := func(dir string, opts ...kv.OpenOption) (*kv.DB, error) {
			return kv.OpenReadOnly(dir, append(opts, kv.Live())...)
		}
		for _, open := range []func(string, ...kv.OpenOption) (*kv.DB, error){kv.Open, kv.OpenReadOnly, live} {
			var log bytes.Buffer
			db, err := open(path, kv.Logger(slog.New(slog.NewTextHandler(&log, nil))))
			require.NoError(t, err)
			_, err = db.Bucket(t.Context(), bucket)
			require.NoError(t, db.Close())
			require.NoError(t, err)
			require.Contains(t, log.String(), warning)
		}
		report, err := kv.Verify(t.Context(), path, nil)
		require.NoError(t, err)
		require.Equal(t, bucket, report.Buckets[0].Bucket)
	}

	createDatabaseWith(t, former, "former")
	requireOpens("former", "using the database")
	require.NoDirExists(t, proper)

	require.NoError(t, os.Mkdir(proper, 0o700))
	requireOpens("former", "using the database")

	createDatabaseWith(t, proper, "proper")
	requireOpens("proper", "ignoring a second database")
}

func TestRepositoryOfAnEarlierReleaseIsContinued(t *testing.T) {
	path, proper, former := rootedPath(t)
	db, err := kv.Open(t.TempDir())
	require.NoError(t, err)
	defer db.Close()
	for _, repository := range []string{former, path} {
		backup, err := kvbackup.Start(db, repository, kvbackup.Options{Keep: time.Hour})
		require.NoError(t, err)
		require.NoError(t, backup.Close())
	}
	require.NoDirExists(t, proper)

	_, err = kvbackup.Restore(t.Context(), path, time.Time{}, t.TempDir())
	require.NoError(t, err)
	saved, _, err := kvbackup.Open(t.Context(), path, time.Time{})
	require.NoError(t, err)
	require.NoError(t, saved.Close())
}
