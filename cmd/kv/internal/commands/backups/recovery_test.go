package backups_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// shopWithPoint returns a directory with the bucket shop, and a repository with one point of it.
func shopWithPoint(t *testing.T) (data *clitest.Place, points string) {
	data, points = clitest.NewDirectory(t), filepath.Join(t.TempDir(), "points")
	data.KV("add", "shop")
	data.KV("put", "shop", "k", "1")
	data.KV("backup", points, "--keep", "1h")
	return data, points
}

func TestMaxAgeNeedsARecentCompletePoint(t *testing.T) {
	t.Parallel()
	data, points := shopWithPoint(t)
	assert.Contains(t, data.KV("verify", points, "--max-age", "1h").Out, "Newest point: ")
	assert.Equal(t, true, clitest.DecodeObject(t, clitest.Done(t, points, "", "verify", "--max-age", "1h", "--json"))["ok"])
	assert.Equal(t, cli.StatusUsage, data.Try("verify", "--max-age", "1h").Status)
	fails := func(reason string, args ...string) {
		r := data.Try(append([]string{"verify", "--json", "--max-age"}, args...)...)
		assert.Equal(t, cli.StatusFailed, r.Status, reason)
		assert.Contains(t, r.Err, reason)
		assert.Equal(t, false, clitest.DecodeObject(t, r.Out)["ok"])
	}
	fails("is older than 1ns", "1ns", points)
	fails("is not a backup repository", "1h", data.Dir)
	fails("is not a backup repository", "1h", clitest.ArchiveOf(t, data.Dir))

	manifests, err := filepath.Glob(filepath.Join(data.Dir, "*-shop", "MANIFEST"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(manifests[0], []byte("garbage"), 0o600))
	require.NotZero(t, data.Try("backup", points, "--keep", "1h").Status)
	fails("bucket shop has its state of", "1h", points)
}

func TestRestoreTellsNoBackupFromALostOne(t *testing.T) {
	t.Parallel()
	const first, later = "000000000001-20260101-000000.000000000", "000000000009-20260101-000000.000000000"
	for contents, want := range map[string]int{ // a name that ends with a slash is a directory
		"":                                       cli.StatusNotFound,
		"lost+found/":                            cli.StatusNotFound,
		"revkv-backup.lock":                      cli.StatusNotFound,
		"revkv-backup.lock " + first + ".chain/": cli.StatusNotFound,
		"revkv-backup.lock " + later + ".chain/": cli.StatusFailed,
		first + ".chain/ " + first + ".chain/" + first + ".point": cli.StatusFailed,
		"monday.tar": cli.StatusFailed,
	} {
		dir, target := t.TempDir(), clitest.NewDirectory(t)
		for name := range strings.FieldsSeq(contents) {
			if strings.HasSuffix(name, "/") {
				require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
			} else {
				require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
			}
		}
		assert.Equal(t, want, target.Try("restore", dir).Status, contents)
		assert.NoDirExists(t, target.Dir)
	}
	_, points := shopWithPoint(t)
	assert.Equal(t, cli.StatusNotFound, clitest.NewDirectory(t).Try("restore", points+"-missing").Status)
	assert.Equal(t, cli.StatusFailed, clitest.NewDirectory(t).Try("restore", points, "--at", "1h").Status)
}

func TestBackupForAnotherCommandIsRecognized(t *testing.T) {
	t.Parallel()
	data, points := shopWithPoint(t)
	archive, account := clitest.ArchiveOf(t, data.Dir), t.TempDir()
	stream := filepath.Join(account, "KV_shop")
	data.KV("export", "shop", "--nats", stream)
	chains, err := filepath.Glob(filepath.Join(points, "*.chain"))
	require.NoError(t, err)
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, err = w.Write([]byte(clitest.ReadText(t, archive)))
	require.NoError(t, errors.Join(err, w.Close()))

	for _, c := range []struct{ command, path, want string }{
		{"restore", stream, "kv import"},
		{"verify", stream, "kv import"},
		{"restore", account, "KV_shop"},
		{"verify", account, "KV_shop"},
		{"import", account, "KV_shop"},
		{"restore", filepath.Dir(points), "points"},
		{"restore", chains[0], "is a part of a backup repository"},
		{"restore", data.Dir, "needs no restore"},
		{"import", archive, "kv restore"},
		{"import", clitest.TempFile(t, "all.tgz", zipped.String()), "kv restore"},
		{"import", points, "kv restore"},
		{"import", data.Dir, "kv export"},
	} {
		r := clitest.NewDirectory(t).Try(c.command, c.path)
		assert.NotZero(t, r.Status, c)
		assert.Contains(t, r.Err, c.want, c)
	}
	assert.Contains(t, clitest.RunIn(t, account, "", "get", "shop", "k").Err, "KV_shop")
	assert.Contains(t, data.Try("revert", "shop", "--from", account, "--dry-run").Err, "KV_shop")
	assert.Contains(t, clitest.NewOwnServer(t).Try("import", "--from-dir", account).Err, "KV_shop")
}

func TestHistoryAdvisesTheTargetOfItsBackup(t *testing.T) {
	t.Parallel()
	_, points := shopWithPoint(t)
	assert.NotContains(t, clitest.RunIn(t, points, "", "history", "shop").Err, "--server")
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add shop", "put shop k 1")
	clitest.Succeeded(t, b.save())
	assert.Contains(t, clitest.RunIn(t, b.points, "", "history", "shop").Err, "--server")
}
