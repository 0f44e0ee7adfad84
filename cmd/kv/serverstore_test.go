package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// stoppedStore returns a copy of the store_dir of a server that has run some commands and stopped.
func stoppedStore(t *testing.T, config string, lines ...string) string {
	t.Helper()
	dir := t.TempDir()
	server := startNATSIn(t, dir, config)
	for _, line := range lines {
		mustRunOn(t, server.ClientURL(), line+" --timeout 1m")
	}
	stopNATS(server)
	return copyOfStore(t, dir)
}

func copyOfStore(t *testing.T, dir string) string {
	copied := t.TempDir()
	require.Eventually(t, func() bool { // the server can still be removing temporary files
		return os.RemoveAll(copied) == nil && os.CopyFS(copied, os.DirFS(dir)) == nil
	}, patience, time.Millisecond)
	return copied
}

func streamOf(store, bucket string) string {
	return filepath.Join(store, "jetstream", "$G", "streams", "KV_"+bucket)
}

func shopAndFlags(t *testing.T) (store string) {
	return stoppedStore(t, "", "add shop --history 5", "put shop tea green", "put shop tea blackest", "put shop milk whole",
		"add flags", "put flags dark enabled")
}

func TestEveryDirectoryOfAStoreIsRead(t *testing.T) {
	t.Parallel()
	began := time.Now()
	store := shopAndFlags(t)
	stopped := time.Now()
	before, err := directoryText(store)
	require.NoError(t, err)
	for dir := streamOf(store, "shop"); dir != filepath.Dir(store); dir = filepath.Dir(dir) {
		require.Equal(t, result{out: "blackest"}, runIn(t, dir, "", "get", "shop", "tea", "--raw"), dir)
		require.Equal(t, "green", done(t, dir, "", "get", "shop", "tea", "--at", "1", "--raw"))
		require.Equal(t, "milk\ntea\n", done(t, dir, "", "ls", "shop"))
		require.Equal(t, statusNotFound, runIn(t, dir, "", "get", "shop", "egg").status)
		require.Equal(t, statusNotFound, runIn(t, dir, "", "ls", "shops").status)
		for _, line := range []string{"put shop tea white", "add more", "del shop -f", "undo shop tea", "compact shop -f"} {
			r := runIn(t, dir, "", strings.Fields(line)...)
			require.Equal(t, statusFailed, r.status, line)
			require.Contains(t, r.err, "kv import ", line)
		}
	}
	require.Equal(t, "flags\nshop\n", done(t, store, "", "ls", "--names"))
	var info bucketInfo
	require.NoError(t, json.Unmarshal([]byte(done(t, store, "", "info", "shop", "--json")), &info))
	require.WithinRange(t, info.Created, began, stopped)
	require.Equal(t, statusUsage, runIn(t, store, "", "backup", t.TempDir(), "--keep", "1h").status)

	local := t.TempDir()
	require.Equal(t, statusUsage, runIn(t, local, "", "import", store, "--as", "other").status)
	done(t, local, "", "import", store)
	for _, bucket := range []string{"shop", "flags"} {
		require.Equal(t, done(t, store, "", "export", bucket), done(t, local, "", "export", bucket))
	}
	done(t, local, "", "put", "shop", "tea", "spoilt")
	done(t, local, "", "put", "shop", "milk", "skimmed")
	done(t, local, "", "revert", "shop", "tea", "--from", store, "-f")
	require.Equal(t, "blackest", done(t, local, "", "get", "shop", "tea", "--raw"))
	require.Equal(t, "skimmed", done(t, local, "", "get", "shop", "milk", "--raw"))
	after, err := directoryText(store)
	require.NoError(t, err)
	require.Equal(t, before, after)

	var said bytes.Buffer
	screen := &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: &said, ErrTerminal: true}
	require.Zero(t, run(t.Context(), []string{"ls", "shop", "--dir", store}, screen))
	require.Contains(t, said.String(), "read KV_shop")
}

func TestBadStreamHidesNoOther(t *testing.T) {
	t.Parallel()
	store := shopAndFlags(t)
	corruptText(t, filepath.Join(streamOf(store, "flags"), "msgs", "*.blk"), "enabled")
	require.Equal(t, "blackest", done(t, store, "", "get", "shop", "tea", "--raw"))
	local := t.TempDir()
	listed := runIn(t, store, "", "ls", "--names")
	require.Equal(t, "shop\n", listed.out)
	for _, r := range []result{
		listed, runIn(t, store, "", "get", "flags", "other"), runIn(t, store, "", "verify"),
		runIn(t, store, "", "backup", filepath.Join(t.TempDir(), "all.tar")), runIn(t, local, "", "import", store),
	} {
		require.Equal(t, statusFailed, r.status)
		require.Contains(t, r.err, "stream KV_flags is corrupt")
		require.NotContains(t, r.err, "kv repair")
	}
	require.Equal(t, "shop\n", done(t, local, "", "ls", "--names"))
	only := runIn(t, streamOf(store, "flags"), "", "ls", "--json")
	require.Equal(t, statusFailed, only.status)
	require.Empty(t, only.out)
}

func TestStoreIsRefusedByName(t *testing.T) {
	t.Parallel()
	encrypted := stoppedStore(t, `jetstream { key: "a key for this test" }`, "add shop", "put shop tea green")
	r := runIn(t, encrypted, "", "get", "shop", "tea")
	require.Equal(t, statusFailed, r.status)
	require.Contains(t, r.err, "encrypted")

	store := shopAndFlags(t)
	second := filepath.Join(store, "jetstream", "Second")
	require.NoError(t, os.CopyFS(filepath.Join(second, "streams", "KV_shop"), os.DirFS(streamOf(store, "shop"))))
	for _, r := range []result{runIn(t, store, "", "ls"), runIn(t, store, "", "get", "shop", "tea"), runIn(t, t.TempDir(), "", "import", store)} {
		require.Equal(t, statusFailed, r.status)
		require.Contains(t, r.err, "several accounts")
		require.Contains(t, r.err, second)
	}
	require.Equal(t, "shop\n", done(t, second, "", "ls", "--names"))
	require.Equal(t, "enabled", done(t, store, "", "get", "flags", "dark", "--raw"))
}

func TestNotesSayWhatAStoreCannotProve(t *testing.T) {
	t.Parallel()
	store := shopAndFlags(t)
	for _, bucket := range []string{"shop", "flags"} {
		require.NoError(t, os.Remove(filepath.Join(streamOf(store, bucket), "msgs", "index.db")))
	}
	r := runIn(t, store, "", "ls")
	require.Zero(t, r.status)
	require.Regexp(t, `^Note on the buckets flags, shop: the files do not show a clean stop .* older value.*\n$`, r.err)

	meta := filepath.Join(streamOf(store, "shop"), "meta.inf")
	replicated := strings.Replace(readText(t, meta), `"num_replicas":1`, `"num_replicas":3`, 1)
	require.NoError(t, os.WriteFile(meta, []byte(replicated), 0o600))
	require.NoError(t, os.Remove(filepath.Join(streamOf(store, "shop"), "meta.sum")))
	for _, r := range []result{runIn(t, store, "", "get", "shop", "tea"), runIn(t, t.TempDir(), "", "import", streamOf(store, "shop"))} {
		require.Zero(t, r.status, r.err)
		require.Contains(t, r.err, "clean stop")
		require.Contains(t, r.err, "one of 3 replicas, and can lag behind the others; its newest revision is 3")
	}
}

// The names of keys in a store are listed without a bucket, and other commands unpack only their
// keys. The results are those of the whole bucket.
func TestSelectedKeysAreThoseOfTheBucket(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	dir := t.TempDir()
	server := startNATSIn(t, dir, "")
	mustRunOn(t, server.ClientURL(), "add B --history 3 --timeout 1m")
	nc, err := nats.Connect(server.ClientURL(), nats.Timeout(patience))
	require.NoError(t, err)
	for range 200 {
		m := nats.NewMsg(fmt.Sprintf("$KV.B.%c%c%d", "aB"[random.IntN(2)], "._-:"[random.IntN(4)], random.IntN(4)))
		if random.IntN(3) == 0 {
			m.Header.Set("KV-Operation", "DEL")
		}
		_, err := nc.RequestMsg(m, patience)
		require.NoError(t, err)
	}
	nc.Close()
	stopNATS(server)
	store, whole := copyOfStore(t, dir), t.TempDir()
	done(t, whole, "", "import", store)
	for _, line := range []string{
		"ls B", "ls B a.*", "ls B B_1", "ls B --prefix a-", "ls B --prefix a:", "ls B none.>", "ls B a..b", "ls B a:1", "ls B a:9",
		"ls B a.> --json", "get B a.1", "get B a:1", "get B a:9", "history B a_2", "history B B.>", "history B a:9", "history B a.> --since 190",
	} {
		want, got := runIn(t, whole, "", strings.Fields(line)...), runIn(t, store, "", strings.Fields(line)...)
		require.Equal(t, want.status, got.status, line)
		require.Equal(t, want.out, got.out, line)
	}
}

// The import of a backup adds a limit marker for each value that has expired since.
func TestStoreShowsNoMarkerThatItsServerLacked(t *testing.T) {
	t.Parallel()
	store := stoppedStore(t, "", "add B --marker-ttl 1h", "put B first v", "put B second v")
	meta := filepath.Join(streamOf(store, "B"), "meta.inf")
	expiring := strings.Replace(readText(t, meta), `"max_age":0`, `"max_age":1`, 1)
	require.NoError(t, os.WriteFile(meta, []byte(expiring), 0o600))
	require.NoError(t, os.Remove(filepath.Join(streamOf(store, "B"), "meta.sum")))

	r := runIn(t, store, "", "history", "B", "--json")
	require.Equal(t, "[]\n", r.out)
	require.Contains(t, r.err, "2 values of bucket B have expired")
	var info bucketInfo
	require.NoError(t, json.Unmarshal([]byte(done(t, store, "", "info", "B", "--json")), &info))
	require.EqualValues(t, 2, info.Newest)
	require.Equal(t, time.Hour, info.Config.LimitMarkerTTL)
	require.NotContains(t, runIn(t, store, "", "export", "B").err, "marker")
}
