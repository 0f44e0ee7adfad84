package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// The commands print the same for a directory and for a server with the same buckets.
func TestServerLikeDirectory(t *testing.T) {
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	dir := filepath.Join(t.TempDir(), "buckets")
	for _, line := range []string{
		"add B --history 3 --description words", "add B", "put B color red", "put B color blue --json", "create B color red",
		"create B size 42", "update B color green", "update B color green 2", "get B color --raw", "get B color --revision 1 --raw",
		"get B none", "get B color --revision 99", "put Typo color red", "put B a@b c", "ls B", "ls B s*", "ls B siz", "ls B --names",
		"ls --names", "get B color --at 2 --raw", "ls B --at 1", "diff B color 1 2", "revert B color 1 --force --json=false", "del B size -f",
		"del B none -f", "put B session.1 a", "put B session.2 b", "del B session.> -f", "purge B session.> -f", "purge B color -f",
		"edit B --history 5 -f --json=false", "compact B -f", "ls B", "del B -f", "del B -f",
	} {
		args := strings.Fields(line)
		want, got := clitest.RunIn(t, dir, "", args...), clitest.RunOn(t, url, "", args...)
		assert.Equal(t, want.Status, got.Status, "%s: %s%s", line, got.Out, got.Err)
		if !strings.HasPrefix(want.Out, "Information") { // sizes are those of the server
			assert.Equal(t, masked(want.Out), masked(got.Out), line)
		}
		firstLine, _, _ := strings.Cut(want.Err, "\n")
		if want.Status != cli.StatusNotFound && want.Status != cli.StatusConflict && len(args) > 1 { // their messages name the place
			assert.Contains(t, got.Err, firstLine, line)
		}
	}
}

// If a server cannot share its directory, the message names a way that works.
func TestLockedRecommendsServer(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "buckets")
	url, _ := clitest.Serve(t, dir)
	require.NoError(t, os.Remove(filepath.Join(dir, ".share.sock")))
	r := clitest.RunIn(t, dir, "", "add", "B")
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Contains(t, r.Err, "kv serve")
	require.Contains(t, r.Err, "--server "+strings.TrimPrefix(url, "nats://"))
	require.Zero(t, clitest.RunOn(t, url, "", "add", "B").Status)
	require.Contains(t, clitest.Done(t, dir, "", "ls"), "B")
}

// The rules for new keys do not apply to those that a bucket has, in a directory and on a server.
func TestKeysOfOtherClients(t *testing.T) {
	fill := func() string {
		dir := filepath.Join(t.TempDir(), "buckets")
		db, err := kv.Open(dir)
		require.NoError(t, err)
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: 5})
		require.NoError(t, err)
		for _, key := range []string{"user:1", "user:2", "größe", "a@b.c:d", "plain"} {
			for _, value := range []string{"old", "new"} {
				_, err := b.PutString(t.Context(), key, value, kv.AnyKey(), kv.Headers(map[string][]string{"By": {"ann"}}))
				require.NoError(t, err)
			}
		}
		require.NoError(t, db.Close())
		return dir
	}
	dir := fill()
	url, _ := clitest.Serve(t, fill())
	for _, line := range []string{
		"get B user:1 --raw", "get B user:1 --revision 1 --raw", "get B user:1 --at 1 --raw", "history B user:1", "diff B user:1 1 2", "get B user:1 --json",
		"put B user:1 newer", "undo B user:1", "revert B user:1 1 -f", "get B user:3", "put B user:3 x", "del B user:1 -f", "del B user:1 -f", "purge B größe -f", "ls B",
		"ls B a@b.*", "revert B --at 9 -f", "ls B --display-value", "history B größe", "del B user:3 -f", "del B * -f", "ls B", "purge B user:2 -f", "history B user:2 --json", "purge B > -f", "ls B",
	} {
		args := strings.Fields(line)
		want, got := clitest.RunIn(t, dir, "", args...), clitest.RunOn(t, url, "", args...)
		require.Equal(t, want.Status, got.Status, "%s: %s%s%s%s", line, want.Out, want.Err, got.Out, got.Err)
		require.Equal(t, masked(want.Out), masked(got.Out), line)
		if line == "history B user:1" {
			require.Contains(t, got.Out, "By: ann")
			other := filepath.Join(t.TempDir(), "other")
			clitest.Done(t, other, "", "add", "B")
			clitest.Done(t, other, clitest.RunOn(t, url, "", "ls", "B", "--json").Out, "load", "B")
			require.Equal(t, "new", clitest.Done(t, other, "", "get", "B", "user:1", "--raw"))
		}
	}
}

func TestServerMistakes(t *testing.T) {
	other := clitest.NotAServer(t)
	r := clitest.RunOn(t, other, "", "ls")
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Contains(t, r.Err, "cannot connect to "+other)
	require.Contains(t, r.Err, "kv serve")
	for _, command := range []string{"verify", "serve --listen 127.0.0.1:0"} {
		r = clitest.RunOn(t, other, "", strings.Fields(command)...)
		require.Equal(t, cli.StatusUsage, r.Status)
		require.Contains(t, r.Err, "name a directory with --dir")
	}
	require.Equal(t, cli.StatusUsage, clitest.RunOn(t, other, "", "ls", "--dir", t.TempDir()).Status)
	require.NotContains(t, clitest.RunOn(t, "nats://user:secret@"+other, "", "ls").Err, "secret")

	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	require.Zero(t, clitest.RunOn(t, url, "", "add", "B").Status)
	require.Contains(t, clitest.RunOn(t, url, "", "edit", "B", "--history", "99").Err, "history too large: the maximum is 64")
}

func TestServerTTL(t *testing.T) {
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	require.Zero(t, clitest.RunOn(t, url, "", "add", "B").Status)
	r := clitest.RunOn(t, url, "", "put", "B", "k", "v", "--ttl", "30s")
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Contains(t, r.Err, "kv edit B --marker-ttl 1s")
	require.Zero(t, clitest.RunOn(t, url, "", "edit", "B", "--marker-ttl", "1m").Status)
	for _, command := range []string{"put B k v --ttl 30s", "update B k w 1 --ttl 30s", "create B lease v --ttl 30s"} {
		r := clitest.RunOn(t, url, "", strings.Fields(command)...)
		require.Zero(t, r.Status, "%s: %s", command, r.Err)
	}
}

func TestRaisedTTLIsReported(t *testing.T) {
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	kv := func(in, line string) string {
		return clitest.Succeeded(t, clitest.RunOn(t, url, in, clitest.Words(line)...)).Err
	}
	const raised = "Note: the server raises the TTL from 20s to 1h0m0s"
	kv("", "add B --history 5 --marker-ttl 1h")
	for _, line := range []string{"put B a 1", "create B b 1", "update B a 2 1", "purge B b -f", "load B", "load B --dry-run"} {
		require.Equal(t, 1, strings.Count(kv("c=1\nd=2\n", line+" --ttl 20s"), raised), line)
	}
	require.NotContains(t, kv("", "put B a 1 --ttl 2h"), "Note")

	advice := clitest.Recommended(kv("", "put B a 1 --ttl 20s"))
	clitest.Succeeded(t, clitest.RunOn(t, url, "", advice[0]...))
	require.NotContains(t, kv("", "put B a 1 --ttl 20s"), "Note")
	require.Contains(t, kv("", "put B a 1 --ttl 1900ms"), "lowers the TTL from 1.9s to 1s")

	kv("", "add Single --marker-ttl 1h")
	require.NotContains(t, kv("", "put Single a 1 --ttl 20s"), "Note")
}
