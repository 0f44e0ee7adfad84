package keys

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/natskv"
)

// Opening takes a corrupt last frame of an active segment for a torn write, and ignores it.
func TestCorruptBackupYieldsNoOlderValue(t *testing.T) {
	t.Parallel()
	source, b := clitest.OpenB(t, kv.Config{})
	for _, value := range []string{"older", "newest"} {
		_, err := b.PutString(t.Context(), "k", value)
		require.NoError(t, err)
	}
	archive, unpacked := clitest.ArchiveOf(t, source), filepath.Join(t.TempDir(), "unpacked")
	clitest.Done(t, unpacked, "", "restore", archive)
	target := clitest.NewDirectory(t)
	target.KV("add", "B")
	for _, backup := range []string{archive, unpacked, source} {
		require.Contains(t, target.KV("revert", "B", "--from", backup, "--dry-run").Out, "newest")
	}

	segments, err := filepath.Glob(filepath.Join(unpacked, "*", "*.seg"))
	require.NoError(t, err)
	for backup, file := range map[string]string{archive: archive, unpacked: segments[0]} {
		intact, err := os.ReadFile(file)
		require.NoError(t, err)
		end := bytes.Index(intact, []byte("newest")) + len("newest")
		for at := bytes.Index(intact, []byte("older")); at < end; at++ {
			corrupt := bytes.Clone(intact)
			corrupt[at] ^= 1
			require.NoError(t, os.WriteFile(file, corrupt, 0o600))
			r := target.Try("revert", "B", "--from", backup, "--force")
			require.Equal(t, cli.StatusFailed, r.Status, "byte %d of %s: %s", at, file, r.Out)
			require.Contains(t, r.Err, "is corrupt")
		}
	}
}

// slowYes is a user who confirms after a while.
type slowYes time.Duration

func (d slowYes) Read(p []byte) (int, error) {
	time.Sleep(time.Duration(d))
	return copy(p, "y\n"), io.EOF
}

func TestRevertFromSparesRenewedLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "buckets")
		write := func(value string, ttls map[string]time.Duration) {
			require.NoError(t, clitest.WriteTo(dir, func(db *kv.DB) error {
				b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
				require.NoError(t, err)
				for key, ttl := range ttls {
					_, err := b.PutString(t.Context(), key, value, kv.KeyTTL(ttl))
					require.NoError(t, err)
				}
				return nil
			}))
		}
		write("old", map[string]time.Duration{"early": time.Minute, "late": time.Hour, "lapsed": time.Hour, "token": 9 * time.Hour})
		archive := clitest.ArchiveOf(t, dir)
		time.Sleep(2 * time.Minute)
		write("new", map[string]time.Duration{"early": 9 * time.Hour, "late": 9 * time.Hour, "lapsed": time.Second, "token": 9 * time.Hour, "added": 9 * time.Hour})
		time.Sleep(time.Minute)

		var said bytes.Buffer
		screen := &ui.Screen{In: slowYes(2 * time.Hour), InTerminal: true, Out: bufio.NewWriter(io.Discard), Err: &said}
		require.Zero(t, clitest.Run(t.Context(), []string{"revert", "B", "--from", archive, "--dir", dir}, screen), said.String())
		require.Contains(t, said.String(), "has expired: early\n")
		require.Contains(t, said.String(), "has expired: late\n")
		require.Equal(t, []string{"early", "late", "token"}, strings.Fields(clitest.Done(t, dir, "", "ls", "B")))
		for key, want := range map[string]string{"early": "new", "late": "new", "token": "old"} {
			require.Equal(t, want, clitest.Done(t, dir, "", "get", "B", key, "--raw"))
		}
	})
}

func TestRevertFromPreservesAttributesAndRepeatsNothing(t *testing.T) {
	t.Parallel()
	source, b := clitest.OpenB(t, kv.Config{TTL: 5 * time.Hour})
	headers := map[string][]string{"Author": {"deploy"}}
	_, err := b.PutString(t.Context(), "token", "good", kv.KeyTTL(time.Hour+time.Millisecond), kv.Headers(headers))
	require.NoError(t, err)
	apitest.Put(t, b, "plain")
	want, err := b.Get(t.Context(), "token")
	require.NoError(t, err)
	archive := clitest.ArchiveOf(t, source)

	served := func(t *testing.T) *clitest.Place {
		url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
		return &clitest.Place{T: t, Flags: []string{"--server", url, "--timeout", "1m"}}
	}
	for name, c := range map[string]struct {
		place    func(*testing.T) *clitest.Place
		settings []string
		raised   bool
	}{
		"directory":    {clitest.NewDirectory, nil, false},
		"served":       {served, []string{"--marker-ttl", "1s"}, false},
		"plain":        {clitest.NewServer, []string{"--marker-ttl", "1s"}, false},
		"transactions": {clitest.NewServer, []string{"--transactions", "--history", "3"}, false},
		"raised TTL":   {clitest.NewServer, []string{"--marker-ttl", "2h", "--history", "3"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := c.place(t)
			p.KV(append([]string{"add", "B"}, c.settings...)...)
			p.KV("put", "B", "token", "good")
			p.KV("put", "B", "added", "bad")
			require.Contains(t, p.KV("revert", "B", "--from", archive, "--force").Err, "Changed 3 keys")

			token := clitest.DecodeObject(t, p.KV("get", "B", "token", "--json").Out)
			require.Equal(t, []any{"deploy"}, clitest.AsObject(t, token["headers"])["Author"])
			expires, err := time.Parse(time.RFC3339, token["expires"].(string))
			require.NoError(t, err)
			if !c.raised {
				require.WithinDuration(t, want.Expires, expires, time.Minute)
			}
			require.NotContains(t, p.KV("get", "B", "plain", "--json").Out, "expires", "the TTL of the old bucket")
			require.Equal(t, cli.StatusNotFound, p.Try("get", "B", "added").Status)
			require.Contains(t, p.KV("revert", "B", "--from", archive, "--force").Err, "Nothing is different")

			p.KV("del", "B", "plain", "--force") // or its permanent value would return
			p.KV("put", "B", "plain", "v1", "--ttl", "3h")
			require.Contains(t, p.KV("revert", "B", "--from", archive, "--force").Err, "Changed 1 key")
		})
	}
}

func TestPartialReplicaRestoresOnlyItsKeys(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.KV("add", "B")
	for _, key := range []string{"price.tea", "visits"} {
		p.KV("put", "B", key, "good")
	}
	js, err := jetstream.New(p.Conn)
	require.NoError(t, err)
	dir := t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	replica, err := natskv.OpenReplica(t.Context(), db, js, "B", natskv.OnlyKeys("price.>"))
	require.NoError(t, err)
	require.NoError(t, replica.Refresh(t.Context()))
	archive := clitest.ArchiveOf(t, dir)

	p.KV("put", "B", "price.new", "bad")
	p.KV("revert", "B", "--from", archive, "--force")
	require.Equal(t, []string{"price.tea", "visits"}, strings.Fields(p.KV("ls", "B").Out))
}
