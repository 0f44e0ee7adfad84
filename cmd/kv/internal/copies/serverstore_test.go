package copies_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/bucketinfo"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func streamOf(store, bucket string) string {
	return filepath.Join(store, "jetstream", "$G", "streams", "KV_"+bucket)
}

func shopAndFlags(t *testing.T) (store string) {
	return clitest.StoppedStore(t, "", "add shop --history 5", "put shop tea green", "put shop tea blackest", "put shop milk whole",
		"add flags", "put flags dark enabled")
}

func TestEveryDirectoryOfAStoreIsRead(t *testing.T) {
	t.Parallel()
	began := time.Now()
	store := shopAndFlags(t)
	stopped := time.Now()
	before, err := clitest.DirectoryText(store)
	require.NoError(t, err)
	for dir := streamOf(store, "shop"); dir != filepath.Dir(store); dir = filepath.Dir(dir) {
		require.Equal(t, clitest.Result{Out: "blackest"}, clitest.RunIn(t, dir, "", "get", "shop", "tea", "--raw"), dir)
		require.Equal(t, "green", clitest.Done(t, dir, "", "get", "shop", "tea", "--at", "1", "--raw"))
		require.Equal(t, "milk\ntea\n", clitest.Done(t, dir, "", "ls", "shop"))
		require.Equal(t, cli.StatusNotFound, clitest.RunIn(t, dir, "", "get", "shop", "egg").Status)
		require.Equal(t, cli.StatusNotFound, clitest.RunIn(t, dir, "", "ls", "shops").Status)
		for _, line := range []string{"put shop tea white", "add more", "del shop -f", "undo shop tea", "compact shop -f"} {
			r := clitest.RunIn(t, dir, "", strings.Fields(line)...)
			require.Equal(t, cli.StatusFailed, r.Status, line)
			require.Contains(t, r.Err, "kv import ", line)
		}
	}
	require.Equal(t, "flags\nshop\n", clitest.Done(t, store, "", "ls", "--names"))
	var info bucketinfo.Info
	require.NoError(t, json.Unmarshal([]byte(clitest.Done(t, store, "", "info", "shop", "--json")), &info))
	require.WithinRange(t, info.Created, began, stopped)
	require.Equal(t, cli.StatusUsage, clitest.RunIn(t, store, "", "backup", t.TempDir(), "--keep", "1h").Status)

	local := t.TempDir()
	require.Equal(t, cli.StatusUsage, clitest.RunIn(t, local, "", "import", store, "--as", "other").Status)
	clitest.Done(t, local, "", "import", store)
	for _, bucket := range []string{"shop", "flags"} {
		require.Equal(t, clitest.Done(t, store, "", "export", bucket), clitest.Done(t, local, "", "export", bucket))
	}
	clitest.Done(t, local, "", "put", "shop", "tea", "spoilt")
	clitest.Done(t, local, "", "put", "shop", "milk", "skimmed")
	clitest.Done(t, local, "", "revert", "shop", "tea", "--from", store, "-f")
	require.Equal(t, "blackest", clitest.Done(t, local, "", "get", "shop", "tea", "--raw"))
	require.Equal(t, "skimmed", clitest.Done(t, local, "", "get", "shop", "milk", "--raw"))
	after, err := clitest.DirectoryText(store)
	require.NoError(t, err)
	require.Equal(t, before, after)

	var said bytes.Buffer
	screen := &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: &said, ErrTerminal: true}
	require.Zero(t, clitest.Run(t.Context(), []string{"ls", "shop", "--dir", store}, screen))
	require.Contains(t, said.String(), "read KV_shop")
}

func TestBadStreamHidesNoOther(t *testing.T) {
	t.Parallel()
	store := shopAndFlags(t)
	clitest.CorruptText(t, filepath.Join(streamOf(store, "flags"), "msgs", "*.blk"), "enabled")
	require.Equal(t, "blackest", clitest.Done(t, store, "", "get", "shop", "tea", "--raw"))
	local := t.TempDir()
	listed := clitest.RunIn(t, store, "", "ls", "--names")
	require.Equal(t, "shop\n", listed.Out)
	for _, r := range []clitest.Result{
		listed, clitest.RunIn(t, store, "", "get", "flags", "other"), clitest.RunIn(t, store, "", "verify"),
		clitest.RunIn(t, store, "", "backup", filepath.Join(t.TempDir(), "all.tar")), clitest.RunIn(t, local, "", "import", store),
	} {
		require.Equal(t, cli.StatusFailed, r.Status)
		require.Contains(t, r.Err, "stream KV_flags is corrupt")
		require.Contains(t, r.Err, "kv repair --dir ")
	}
	require.Equal(t, "shop\n", clitest.Done(t, local, "", "ls", "--names"))
	only := clitest.RunIn(t, streamOf(store, "flags"), "", "ls", "--json")
	require.Equal(t, cli.StatusFailed, only.Status)
	require.Empty(t, only.Out)
}

func TestStoreIsRefusedByName(t *testing.T) {
	t.Parallel()
	encrypted := clitest.StoppedStore(t, `jetstream { key: "a key for this test" }`, "add shop", "put shop tea green")
	r := clitest.RunIn(t, encrypted, "", "get", "shop", "tea")
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Contains(t, r.Err, "encrypted")

	store := shopAndFlags(t)
	second := filepath.Join(store, "jetstream", "Second")
	require.NoError(t, os.CopyFS(filepath.Join(second, "streams", "KV_shop"), os.DirFS(streamOf(store, "shop"))))
	for _, r := range []clitest.Result{clitest.RunIn(t, store, "", "ls"), clitest.RunIn(t, store, "", "get", "shop", "tea"), clitest.RunIn(t, t.TempDir(), "", "import", store)} {
		require.Equal(t, cli.StatusFailed, r.Status)
		require.Contains(t, r.Err, "several accounts")
		require.Contains(t, r.Err, second)
	}
	require.Equal(t, "shop\n", clitest.Done(t, second, "", "ls", "--names"))
	require.Equal(t, "enabled", clitest.Done(t, store, "", "get", "flags", "dark", "--raw"))
}

func TestNotesSayWhatAStoreCannotProve(t *testing.T) {
	t.Parallel()
	store := shopAndFlags(t)
	for _, bucket := range []string{"shop", "flags"} {
		require.NoError(t, os.Remove(filepath.Join(streamOf(store, bucket), "msgs", "index.db")))
	}
	r := clitest.RunIn(t, store, "", "ls")
	require.Zero(t, r.Status)
	require.Regexp(t, `^Note on the buckets flags, shop: the files do not show a clean stop .* older value.*\n$`, r.Err)

	meta := filepath.Join(streamOf(store, "shop"), "meta.inf")
	replicated := strings.Replace(clitest.ReadText(t, meta), `"num_replicas":1`, `"num_replicas":3`, 1)
	require.NoError(t, os.WriteFile(meta, []byte(replicated), 0o600))
	require.NoError(t, os.Remove(filepath.Join(streamOf(store, "shop"), "meta.sum")))
	for _, r := range []clitest.Result{clitest.RunIn(t, store, "", "get", "shop", "tea"), clitest.RunIn(t, t.TempDir(), "", "import", streamOf(store, "shop"))} {
		require.Zero(t, r.Status, r.Err)
		require.Contains(t, r.Err, "clean stop")
		require.Contains(t, r.Err, "one of 3 replicas, and can lag behind the others; its newest revision is 3")
		require.Contains(t, r.Err, "a restart of the cluster recovers more")
	}
}

// The names of keys in a store are listed without a bucket, and other commands unpack only their
// keys. The results are those of the whole bucket.
func TestSelectedKeysAreThoseOfTheBucket(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	dir := t.TempDir()
	server := clitest.StartNATSIn(t, dir, "")
	clitest.MustRunOn(t, server.ClientURL(), "add B --history 3 --timeout 1m")
	nc, err := nats.Connect(server.ClientURL(), nats.Timeout(clitest.Patience))
	require.NoError(t, err)
	for range 200 {
		m := nats.NewMsg(fmt.Sprintf("$KV.B.%c%c%d", "aB"[random.IntN(2)], "._-:"[random.IntN(4)], random.IntN(4)))
		if random.IntN(3) == 0 {
			m.Header.Set("KV-Operation", "DEL")
		}
		_, err := nc.RequestMsg(m, clitest.Patience)
		require.NoError(t, err)
	}
	nc.Close()
	clitest.StopNATS(server)
	store, whole := clitest.CopyOfStore(t, dir), t.TempDir()
	clitest.Done(t, whole, "", "import", store)
	for _, line := range []string{
		"ls B", "ls B a.*", "ls B B_1", "ls B --prefix a-", "ls B --prefix a:", "ls B none.>", "ls B a..b", "ls B a:1", "ls B a:9",
		"ls B a.> --json", "get B a.1", "get B a:1", "get B a:9", "history B a_2", "history B B.>", "history B a:9", "history B a.> --since 190",
	} {
		want, got := clitest.RunIn(t, whole, "", strings.Fields(line)...), clitest.RunIn(t, store, "", strings.Fields(line)...)
		require.Equal(t, want.Status, got.Status, line)
		require.Equal(t, want.Out, got.Out, line)
	}
}

// The import of a backup adds a limit marker for each value that has expired since.
func TestStoreShowsNoMarkerThatItsServerLacked(t *testing.T) {
	t.Parallel()
	store := clitest.StoppedStore(t, "", "add B --marker-ttl 1h", "put B first v", "put B second v")
	meta := filepath.Join(streamOf(store, "B"), "meta.inf")
	expiring := strings.Replace(clitest.ReadText(t, meta), `"max_age":0`, `"max_age":1`, 1)
	require.NoError(t, os.WriteFile(meta, []byte(expiring), 0o600))
	require.NoError(t, os.Remove(filepath.Join(streamOf(store, "B"), "meta.sum")))

	r := clitest.RunIn(t, store, "", "history", "B", "--json")
	require.Equal(t, "[]\n", r.Out)
	require.Contains(t, r.Err, "2 values of bucket B have expired")
	var info bucketinfo.Info
	require.NoError(t, json.Unmarshal([]byte(clitest.Done(t, store, "", "info", "B", "--json")), &info))
	require.EqualValues(t, 2, info.Newest)
	require.Equal(t, time.Hour, info.Config.LimitMarkerTTL)
	require.NotContains(t, clitest.RunIn(t, store, "", "export", "B").Err, "marker")
}

// A server stages new settings, writes their checksum, and renames them.
func TestStoreThatCrashedDuringAnUpdateOfItsSettings(t *testing.T) {
	t.Parallel()
	store := clitest.StoppedStore(t, "", "add shop --history 5", "put shop tea green")
	meta := filepath.Join(streamOf(store, "shop"), "meta.inf")
	committed := clitest.ReadText(t, meta)
	other := strings.Replace(committed, `"max_msgs_per_subject":5`, `"max_msgs_per_subject":2`, 1)
	require.NotEqual(t, committed, other)
	describe := func() (info bucketinfo.Info) {
		r := clitest.RunIn(t, store, "", "info", "shop", "--json")
		require.Empty(t, r.Err)
		require.NoError(t, json.Unmarshal([]byte(r.Out), &info))
		return info
	}
	want := describe()
	for name, files := range map[string]struct{ current, staged string }{
		"before the checksum": {committed, other},
		"while staging":       {committed, other[:20]},
		"after the checksum":  {other, committed},
		"during the creation": {"", committed},
	} {
		require.NoError(t, os.WriteFile(meta, []byte(files.current), 0o600))
		require.NoError(t, os.WriteFile(meta+".new", []byte(files.staged), 0o600))
		if files.current == "" {
			require.NoError(t, os.Remove(meta))
		}
		got := describe()
		require.Equal(t, want.Config, got.Config, name)
		require.Equal(t, want.Created, got.Created, name)
		require.Equal(t, clitest.Result{Out: "green"}, clitest.RunIn(t, store, "", "get", "shop", "tea", "--raw"), name)
	}
}

// The Finder leaves such files in every directory that it has shown.
func TestFilesOfTheSystemAreIgnored(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{t.TempDir(), shopAndFlags(t)} {
		want := clitest.RunIn(t, dir, "", "ls", "--names")
		require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.IsDir() {
				return err
			}
			return os.WriteFile(filepath.Join(path, ".DS_Store"), []byte("Bud1"), 0o600)
		}))
		require.Equal(t, want, clitest.RunIn(t, dir, "", "ls", "--names"))
		require.Zero(t, want.Status)
	}
}
