package main

import (
	"bufio"
	"bytes"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// runOn runs a command line with a server.
func runOn(t *testing.T, url, in string, args ...string) result {
	t.Helper()
	var out, err bytes.Buffer
	screen := &ui.Screen{In: strings.NewReader(in), Out: bufio.NewWriter(&out), Err: &err}
	status := run(t.Context(), append([]string{"--server", url}, args...), screen)
	return result{status, out.String(), err.String()}
}

// The commands print the same for a directory and for a server with the same buckets.
func TestServerLikeDirectory(t *testing.T) {
	url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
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
		want, got := runIn(t, dir, "", args...), runOn(t, url, "", args...)
		assert.Equal(t, want.status, got.status, "%s: %s%s", line, got.out, got.err)
		if !strings.HasPrefix(want.out, "Information") { // sizes are those of the server
			assert.Equal(t, masked(want.out), masked(got.out), line)
		}
		firstLine, _, _ := strings.Cut(want.err, "\n")
		if want.status != statusNotFound && want.status != statusConflict && len(args) > 1 { // their messages name the place
			assert.Contains(t, got.err, firstLine, line)
		}
	}
}

// An export of a server can be imported into a directory.
func TestServerExport(t *testing.T) {
	url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
	for _, line := range []string{"add B --history 3", "put B color red", "put B color blue", "del B color -f", "put B size 42"} {
		r := runOn(t, url, "", strings.Fields(line)...)
		require.Zero(t, r.status, "%s: %s", line, r.err)
	}
	export := runOn(t, url, "", "export", "B")
	require.Zero(t, export.status, export.err)
	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, export.out, "import")
	require.Equal(t, export.out, done(t, dir, "", "export", "B"))
}

// If a server cannot share its directory, the message names a way that works.
func TestLockedRecommendsServer(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "buckets")
	url, _ := serve(t, dir)
	require.NoError(t, os.Remove(filepath.Join(dir, ".share.sock")))
	r := runIn(t, dir, "", "add", "B")
	require.Equal(t, statusFailed, r.status)
	require.Contains(t, r.err, "kv serve")
	require.Contains(t, r.err, "--server "+strings.TrimPrefix(url, "nats://"))
	require.Zero(t, runOn(t, url, "", "add", "B").status)
	require.Contains(t, done(t, dir, "", "ls"), "B")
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
	url, _ := serve(t, fill())
	for _, line := range []string{
		"get B user:1 --raw", "get B user:1 --revision 1 --raw", "get B user:1 --at 1 --raw", "history B user:1", "diff B user:1 1 2", "get B user:1 --json",
		"put B user:1 newer", "undo B user:1", "revert B user:1 1 -f", "get B user:3", "put B user:3 x", "del B user:1 -f", "del B user:1 -f", "purge B größe -f", "ls B",
		"ls B a@b.*", "revert B --at 9 -f", "ls B --display-value", "history B größe", "del B user:3 -f", "del B * -f", "ls B", "purge B user:2 -f", "history B user:2 --json", "purge B > -f", "ls B",
	} {
		args := strings.Fields(line)
		want, got := runIn(t, dir, "", args...), runOn(t, url, "", args...)
		require.Equal(t, want.status, got.status, "%s: %s%s%s%s", line, want.out, want.err, got.out, got.err)
		require.Equal(t, masked(want.out), masked(got.out), line)
		if line == "history B user:1" {
			require.Contains(t, got.out, "By: ann")
			other := filepath.Join(t.TempDir(), "other")
			done(t, other, "", "add", "B")
			done(t, other, runOn(t, url, "", "ls", "B", "--json").out, "load", "B")
			require.Equal(t, "new", done(t, other, "", "get", "B", "user:1", "--raw"))
		}
	}
}

// notAServer returns the address of a listener that closes every connection.
func notAServer(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	return l.Addr().String()
}

func TestServerMistakes(t *testing.T) {
	other := notAServer(t)
	r := runOn(t, other, "", "ls")
	require.Equal(t, statusFailed, r.status)
	require.Contains(t, r.err, "cannot connect to "+other)
	require.Contains(t, r.err, "kv serve")
	for _, command := range []string{"verify", "serve --listen 127.0.0.1:0"} {
		r = runOn(t, other, "", strings.Fields(command)...)
		require.Equal(t, statusUsage, r.status)
		require.Contains(t, r.err, "name a directory with --dir")
	}
	require.Equal(t, statusUsage, runOn(t, other, "", "ls", "--dir", t.TempDir()).status)
	require.NotContains(t, runOn(t, "nats://user:secret@"+other, "", "ls").err, "secret")

	url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
	require.Zero(t, runOn(t, url, "", "add", "B").status)
	require.Contains(t, runOn(t, url, "", "edit", "B", "--history", "99").err, "history too large: the maximum is 64")
}

func TestCheckAddress(t *testing.T) {
	for url, want := range map[string]string{
		"http://127.0.0.1:8080/token/": "the address of a web page",
		"nats://user:secret@host:":     "nats://user:<password>@host: has no port",
	} {
		require.ErrorContains(t, checkAddress(url), want)
	}
	require.NoError(t, checkAddress("127.0.0.1:4222"))
	require.NoError(t, checkAddress("tls://a.example.com,tls://b.example.com"))
}

// No message has a password or a token, whatever is wrong with the address.
func TestSecretsInAddresses(t *testing.T) {
	host := strings.NewReplacer("HOST", notAServer(t))
	for url, want := range map[string]string{
		"nats://ann:secret@HOST":             "nats://ann:<password>@HOST",
		"nats://secret@HOST":                 "nats://<token>@HOST",
		"ann:secret@HOST":                    "ann:<password>@HOST",
		"nats://ann:%zz@secret@HOST":         "nats://ann:<password>@HOST",
		"tls://HOST, tls://ann:/secret@HOST": "tls://HOST, tls://ann:<password>@HOST",
	} {
		url, want := host.Replace(url), host.Replace(want)
		r := runOn(t, url, "", "ls")
		require.Equal(t, statusFailed, r.status)
		require.NotContains(t, r.err, "secret")
		require.Contains(t, r.err, "cannot connect to "+want+": ")
		a := newApp(t.Context(), nil, nil)
		a.server = url
		require.Equal(t, "kv add B --server "+quoted(want), a.command("add", "B"))
	}
}

// What a server would reject is known before the first write.
func TestServerRejectsWholeFiles(t *testing.T) {
	url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
	require.Zero(t, runOn(t, url, "", "add", "B").status)
	r := runOn(t, url, "key,value\na,1\nb,"+strings.Repeat("x", 2<<20), "load", "B")
	require.Equal(t, statusFailed, r.status)
	require.Contains(t, r.err, "line 3: the value of b has 2097152 bytes")

	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, "", "add", "C")
	done(t, dir, "", "put", "C", "a", "1")
	done(t, dir, "", "put", "C", "b", "1", "--ttl", "24h")
	export := done(t, dir, "", "export", "C")
	r = runOn(t, url, export, "import", "--into", "B")
	require.Equal(t, statusFailed, r.status)
	require.Contains(t, r.err, "kv edit B --marker-ttl 1s")
	require.Empty(t, runOn(t, url, "", "ls", "B").out)
	r = runOn(t, url, export, "import")
	require.Equal(t, statusFailed, r.status)
	require.Contains(t, r.err, "kv add C --marker-ttl 1s")
	require.Equal(t, "B\n", runOn(t, url, "", "ls", "--names").out)
	require.Zero(t, runOn(t, url, "", "add", "C", "--marker-ttl", "1m").status)
	require.Zero(t, runOn(t, url, export, "import", "--into", "C").status)
}

func TestServerTTL(t *testing.T) {
	url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
	require.Zero(t, runOn(t, url, "", "add", "B").status)
	r := runOn(t, url, "", "put", "B", "k", "v", "--ttl", "30s")
	require.Equal(t, statusFailed, r.status)
	require.Contains(t, r.err, "kv edit B --marker-ttl 1s")
	require.Zero(t, runOn(t, url, "", "edit", "B", "--marker-ttl", "1m").status)
	for _, command := range []string{"put B k v --ttl 30s", "update B k w 1 --ttl 30s", "create B lease v --ttl 30s"} {
		r := runOn(t, url, "", strings.Fields(command)...)
		require.Zero(t, r.status, "%s: %s", command, r.err)
	}
}

// A file that is loaded again does not displace the history, also where keys can expire.
func TestServerLoadsOnlyChanges(t *testing.T) {
	url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
	require.Zero(t, runOn(t, url, "", "add", "B", "--marker-ttl", "1m").status)
	require.Contains(t, runOn(t, url, "a=1\nb=2\nc=3\n", "load", "B").err, "Loaded 3 keys")
	require.Zero(t, runOn(t, url, "", "put", "B", "b", "2", "--ttl", "1h").status)
	said := runOn(t, url, "a=1\nb=2\n", "load", "B", "--delete").err
	require.Contains(t, said, "Loaded 1 key into bucket B, deleted 1, and 1 had their value already\n")
	require.Contains(t, said, "removes the TTL of 1 key (b)")
}
