package copies_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/natskv"
)

// oldCopies returns a copy of each kind, by its name. They were made in the year 2000, when bucket
// B had a permanent key and a key with a TTL, and bucket S had a TTL and two revisions of a key.
func oldCopies(t *testing.T, bucket string) map[string]string {
	root := t.TempDir()
	copies := map[string]string{"archive": filepath.Join(root, "old.tar"), "repository": filepath.Join(root, "points"), "NATS": filepath.Join(root, "nats")}
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		dir := t.TempDir()
		db, err := kv.Open(dir)
		require.NoError(t, err)
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B", LimitMarkerTTL: time.Minute})
		require.NoError(t, err)
		s, err := db.CreateBucket(ctx, kv.Config{Bucket: "S", TTL: time.Hour, History: 2})
		require.NoError(t, err)
		_, err = b.Apply(ctx, kv.PutOp("lease", []byte("old"), kv.KeyTTL(time.Hour)), kv.PutOp("name", []byte("old")))
		require.NoError(t, err)
		_, err = s.Apply(ctx, kv.PutOp("lease", []byte("older")), kv.PutOp("lease", []byte("old")))
		require.NoError(t, err)
		writeArchive(t, db, copies["archive"])
		require.NoError(t, natskv.WriteBackup(ctx, map[string]*kv.Bucket{"B": b, "S": s}[bucket], copies["NATS"]))
		points, err := kvbackup.Start(db, copies["repository"], kvbackup.Options{Keep: time.Hour})
		require.NoError(t, err)
		require.NoError(t, points.Close())
		require.NoError(t, db.Close())

		copies["archive of sealed files"] = filepath.Join(root, "sealed.tar")
		db, err = kv.OpenReadOnly(dir)
		require.NoError(t, err)
		writeArchive(t, db, copies["archive of sealed files"])
		require.NoError(t, db.Close())
	})
	return copies
}

func writeArchive(t *testing.T, db *kv.DB, name string) {
	file, err := os.Create(name)
	require.NoError(t, err)
	require.NoError(t, db.Backup(t.Context(), file))
	require.NoError(t, file.Close())
}

func TestExpiredValuesAreCountedAndNeverRevived(t *testing.T) {
	t.Parallel()
	for bucket, note := range map[string]string{"B": "Note: 1 value of bucket B has expired", "S": "Note: 2 values of bucket S have expired"} {
		for kind, old := range oldCopies(t, bucket) {
			t.Run(bucket+"/"+kind, func(t *testing.T) {
				for _, args := range [][]string{{"ls", bucket}, {"ls", bucket, "-v"}, {"history", bucket}, {"export", bucket}} {
					r := clitest.RunIn(t, old, "", args...)
					require.Zero(t, r.Status, r.Err)
					require.Contains(t, r.Err, note, args)
					require.NotRegexp(t, `lease.*old|(?m:^lease$)`, r.Out, args)
				}
				r := clitest.RunIn(t, old, "", "get", bucket, "lease")
				require.Equal(t, cli.StatusNotFound, r.Status)
				require.Contains(t, r.Err, note)
				require.NotContains(t, clitest.RunIn(t, old, "", "get", bucket, "name").Err, "expired")

				require.Equal(t, "old", clitest.Done(t, old, "", "get", bucket, "lease", "--raw", "--ignore-ttl"))
				require.Contains(t, clitest.Done(t, old, "", "ls", bucket, "--ignore-ttl"), "lease\n")
				r = clitest.RunIn(t, old, "", "history", bucket, "lease", "--ignore-ttl", "--json")
				require.Contains(t, r.Out, `"value": "old"`)
				require.NotContains(t, r.Err, "expired")
				require.Equal(t, cli.StatusUsage, clitest.RunIn(t, old, "", "export", bucket, "--ignore-ttl").Status)

				dir := t.TempDir()
				clitest.Done(t, dir, "", "add", bucket)
				require.Equal(t, cli.StatusUsage, clitest.RunIn(t, dir, "", "ls", bucket, "--ignore-ttl").Status)
				require.Contains(t, clitest.RunIn(t, dir, "", "revert", bucket, "lease", "--from", old, "-f").Err, note)
				require.Equal(t, cli.StatusNotFound, clitest.RunIn(t, dir, "", "get", bucket, "lease").Status)
				clitest.Done(t, dir, "", "put", bucket, "lease", "renewed")
				require.Contains(t, clitest.RunIn(t, dir, "", "revert", bucket, "lease", "--from", old, "-f").Err, "Left alone")
				require.Equal(t, "renewed", clitest.Done(t, dir, "", "get", bucket, "lease", "--raw"))

				unpack := "restore"
				if kind == "NATS" {
					unpack = "import"
				}
				require.Contains(t, clitest.RunIn(t, t.TempDir(), "", unpack, old).Err, note)
			})
		}
	}
}

func TestHistoryOfARepositoryFindsTheMoment(t *testing.T) {
	t.Parallel()
	dir, points := t.TempDir(), t.TempDir()
	clitest.Done(t, dir, "", "add", "shop")
	values := []string{"good", "better", "bad"}
	for _, value := range values {
		clitest.Done(t, dir, "", "put", "shop", "price.tea", value)
		clitest.Done(t, dir, "", "put", "shop", "other", value)
		clitest.SavePoint(t, dir, points)
	}
	clitest.Done(t, dir, "", "purge", "shop", "price.tea", "-f")
	clitest.SavePoint(t, dir, points)

	var rows []struct {
		Revision                uint64
		Operation, Value, Saved string
	}
	require.NoError(t, json.Unmarshal([]byte(clitest.Done(t, points, "", "history", "shop", "price.>", "--json")), &rows))
	require.Len(t, rows, len(values)+1)
	require.Equal(t, "PURGE", rows[len(values)].Operation)
	listed := clitest.RunIn(t, points, "", "history", "shop", "price.tea")
	require.Contains(t, listed.Err, "including purged values")
	printed := regexp.MustCompile(`(?m)^ +\d+  (\S+ \S+)  `).FindAllStringSubmatch(listed.Out, -1)
	for i, value := range values {
		require.Equal(t, value, rows[i].Value)
		r := clitest.RunIn(t, points, "", "get", "shop", "price.tea", "--raw", "--at", printed[i][1])
		require.Equal(t, clitest.Result{Out: value, Err: "Reading the backup of " + printed[i][1] + "\n"}, r)
		require.Equal(t, "other\nprice.tea\n", clitest.Done(t, points, "", "ls", "shop", "--at", rows[i].Saved))
		clitest.Done(t, dir, "", "revert", "shop", "price.tea", "--from", points, "--at", rows[i].Saved, "-f")
		require.Equal(t, value, clitest.Done(t, dir, "", "get", "shop", "price.tea", "--raw"))
	}
	require.Equal(t, "shop\n", clitest.Done(t, points, "", "ls", "--names", "--at", rows[0].Saved))
	require.Equal(t, cli.StatusNotFound, clitest.RunIn(t, points, "", "get", "shop", "price.tea").Status)

	for _, since := range []string{"2", rows[0].Saved} {
		out := clitest.Done(t, points, "", "history", "shop", "price.tea", "--since", since)
		require.NotContains(t, out, "good")
		require.Contains(t, out, "better")
	}
	require.Equal(t, cli.StatusNotFound, clitest.RunIn(t, points, "", "history", "shop", "none").Status)
	require.Equal(t, cli.StatusNotFound, clitest.RunIn(t, points, "", "history", "none").Status)
	require.Equal(t, "[]\n", clitest.Done(t, points, "", "history", "shop", "none.>", "--json"))
}

func TestCorruptCopyYieldsNoOlderValue(t *testing.T) {
	t.Parallel()
	dir, points, archive := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "all.tar")
	for _, bucket := range []string{"B", "C"} {
		clitest.Done(t, dir, "", "add", bucket, "--history", "5")
		clitest.Done(t, dir, "", "put", bucket, "k", "first")
	}
	first := clitest.SavePoint(t, dir, points)
	clitest.Done(t, dir, "", "put", "B", "k", "second")
	clitest.SavePoint(t, dir, points)
	clitest.Done(t, dir, "", "backup", archive)
	clitest.CorruptText(t, archive, "second")
	clitest.CorruptText(t, filepath.Join(points, "*", "*.point"), "second")
	for _, name := range []string{archive, points} {
		for _, args := range [][]string{{"get", "B", "k"}, {"get", "B", "k", "--ignore-ttl"}, {"ls"}, {"verify"}, {"history", "B", "--json"}} {
			r := clitest.RunIn(t, name, "", args...)
			require.Equal(t, cli.StatusFailed, r.Status, args)
			require.False(t, json.Valid([]byte(r.Out)), args)
			require.NotContains(t, r.Err, "kv repair", args)
		}
	}
	require.Equal(t, "first", clitest.Done(t, archive, "", "get", "C", "k", "--raw"))
	require.Equal(t, "first", clitest.Done(t, points, "", "get", "B", "k", "--raw", "--at", first))
}

func TestOwnBackupsAreOnlyRead(t *testing.T) {
	t.Parallel()
	copies := oldCopies(t, "B")
	root := filepath.Dir(copies["archive"])
	before, err := clitest.DirectoryText(root)
	require.NoError(t, err)
	for _, name := range []string{copies["archive"], copies["repository"]} {
		require.Equal(t, "B\nS\n", clitest.Done(t, name, "", "ls", "--names"))
		clitest.Done(t, name, "", "verify")
		again := filepath.Join(t.TempDir(), "again.tar")
		clitest.Done(t, name, "", "backup", again)
		require.Equal(t, "old", clitest.Done(t, again, "", "get", "B", "name", "--raw"))
		for _, args := range [][]string{{"put", "B", "k", "v"}, {"add", "B"}, {"del", "B"}, {"repair", t.TempDir()}, {"restore", again}} {
			r := clitest.RunIn(t, name, "", args...)
			require.Equal(t, cli.StatusFailed, r.Status, args)
			require.Contains(t, r.Err, "kv restore ", args)
		}
	}
	after, err := clitest.DirectoryText(root)
	require.NoError(t, err)
	require.Equal(t, before, after)
}
