package main

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nkeys"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// runWith runs the words of a command line with some flags.
func runWith(t *testing.T, flags []string, line string) result {
	t.Helper()
	var out, err bytes.Buffer
	screen := &ui.Screen{In: strings.NewReader(""), Out: bufio.NewWriter(&out), Err: &err}
	status := run(t.Context(), slices.Concat(strings.Fields(line), flags), screen)
	return result{status, out.String(), err.String()}
}

// requireWorks runs commands that cover every way in which kv talks to a server.
func requireWorks(t *testing.T, flags ...string) {
	t.Helper()
	// A nats-server can keep the messages of a name that is deleted twice in quick succession.
	unique := strings.NewReplacer("B", rand.Text())
	for _, step := range []struct{ line, want string }{
		{"add B --history 5", "History Kept: 5"},
		{"put B color red", "red"},
		{"put B color blue", "blue"},
		{"get B color --raw", "blue"},
		{"keys B", "color"},
		{"watch B --history --once", "PUT B > color: red"},
		{"get B color --at 1 --raw", "red"},
		{"undo B color", "red"},
		{"rm B color -f", ""},
		{"compact B -f", ""},
		{"del B -f", ""},
	} {
		r := runWith(t, flags, unique.Replace(step.line))
		require.Zero(t, r.status, "%s: %s", step.line, r.err)
		require.Contains(t, r.out, unique.Replace(step.want), step.line)
	}
}

// requireFails checks that an error names its cause, and reveals no secret.
func requireFails(t *testing.T, cause string, flags ...string) {
	t.Helper()
	r := runWith(t, flags, "ls")
	require.NotZero(t, r.status)
	require.Contains(t, r.err, cause)
	require.NotContains(t, r.err, "starts a server")
	require.NotContains(t, r.err, "secret")
}

func TestToken(t *testing.T) {
	url := startNATS(t, `authorization { token: secret }`).Addr().String()
	requireWorks(t, "-s", url, "--token", "secret")
	requireWorks(t, "-s", url, "--user", "secret") // as with nats
	requireFails(t, "The server requires credentials", "-s", url)
	requireFails(t, "The server rejected the credentials", "-s", url, "--token", "secret2")
	requireFails(t, "The server rejected the credentials", "-s", "secret2@"+url)
	requireFails(t, "the address contains credentials", "-s", "secret2@"+url, "--token", "secret")

	t.Setenv(envToken, "secret")
	requireWorks(t, "-s", url)
	t.Setenv(envToken, "secret2")
	requireWorks(t, "-s", url, "--token", "secret")
}

func TestUser(t *testing.T) {
	url := startNATS(t, `authorization { user: ann, password: secret }`).Addr().String()
	requireWorks(t, "-s", url, "--user", "ann", "--password", "secret")
	requireFails(t, "The server rejected the credentials", "-s", url, "--user", "ann", "--password", "secret2")
	requireFails(t, "a password needs --user", "-s", url, "--password", "secret")
	requireFails(t, "either a token or a user", "-s", url, "--user", "ann", "--token", "secret")

	r := runWith(t, []string{"-s", url, "--user", "ann", "--password", "secret"}, "get Typo color")
	require.Contains(t, r.err, "kv add Typo --server "+url+" --user ann --password <password>")

	t.Setenv(envPassword, "secret")
	requireWorks(t, "-s", url, "--user", "ann")
	t.Setenv(envUser, "ann")
	requireWorks(t, "-s", url)
}

// newNKey returns the public key of a new user, and a file with its seed.
func newNKey(t *testing.T) (public, seedFile string) {
	t.Helper()
	pair, err := nkeys.CreateUser()
	require.NoError(t, err)
	public, err = pair.PublicKey()
	require.NoError(t, err)
	seed, err := pair.Seed()
	require.NoError(t, err)
	return public, tempFile(t, "user.nk", string(seed))
}

func TestNKey(t *testing.T) {
	public, seed := newNKey(t)
	_, otherSeed := newNKey(t)
	url := startNATS(t, fmt.Sprintf(`authorization { users: [{ nkey: %s }] }`, public)).Addr().String()
	requireWorks(t, "-s", url, "--nkey", seed)
	requireFails(t, "The server rejected the credentials", "-s", url, "--nkey", otherSeed)
	requireFails(t, "reading the nkey in", "-s", url, "--nkey", tempFile(t, "user.nk", "secret"))
}

// A server does not respond to a forbidden request. No command may wait for it indefinitely.
func TestPermissionDenied(t *testing.T) {
	t.Parallel() // it waits for timeouts
	url := startNATS(t, `authorization { users: [
		{ user: admin, password: secret }
		{ user: ann, password: secret, permissions: { publish: { allow: "$JS.API.STREAM.INFO.*" } } }
	] }`).Addr().String()
	mustRunOn(t, "admin:secret@"+url, "add B", "put B k v")
	var commands sync.WaitGroup
	for _, line := range []string{"ls", "ls B", "get B k", "put B k v", "watch B", "compact B -f", "get B k --at 1"} {
		commands.Go(func() {
			r := runOn(t, "ann:secret@"+url, "", strings.Fields(line)...)
			assert.Equal(t, statusFailed, r.status, line)
			assert.Contains(t, r.err, "not authorized", line)
		})
	}
	commands.Wait()
}

func TestTLS(t *testing.T) {
	cert, key := newCertificate(t)
	otherCert, otherKey := newCertificate(t)

	url := startNATS(t, tlsConfig(cert, key, "")).Addr().String()
	requireWorks(t, "-s", url, "--tlsca", cert)
	requireFails(t, "cannot be verified", "-s", url)
	requireFails(t, "cannot be verified", "-s", "tls://"+url, "--tlsca", otherCert)
	requireFails(t, "without --tlsfirst", "-s", url, "--tlsca", cert, "--tlsfirst")
	requireFails(t, "missing.pem", "-s", url, "--tlsca", "missing.pem")
	requireFails(t, "must be used together", "-s", url, "--tlscert", cert)

	mutual := fmt.Sprintf("verify: true, ca_file: %q", filepath.ToSlash(cert))
	url = startNATS(t, tlsConfig(cert, key, mutual)).Addr().String()
	requireWorks(t, "-s", url, "--tlsca", cert, "--tlscert", cert, "--tlskey", key)
	requireFails(t, "may require a client certificate", "-s", url, "--tlsca", cert)
	requireFails(t, "may require a client certificate", "-s", url, "--tlsca", cert, "--tlscert", otherCert, "--tlskey", otherKey)

	url = startNATS(t, "").Addr().String()
	requireFails(t, "The server does not offer TLS", "-s", "tls://"+url)
	requireFails(t, "The server does not offer TLS", "-s", url, "--tlsca", cert)
}

func TestTLSFirst(t *testing.T) {
	t.Parallel() // it waits for a timeout
	cert, key := newCertificate(t)
	url := startNATS(t, tlsConfig(cert, key, "handshake_first: true")).Addr().String()
	requireWorks(t, "-s", url, "--tlsca", cert, "--tlsfirst")
	requireWorks(t, "-s", url, "--tlsca", cert, "--tls-first")
	requireFails(t, "add --tlsfirst", "-s", url, "--tlsca", cert)
}

// With a domain, a client of a leaf node uses the buckets of the hub, although the leaf has a
// bucket of the same name.
func TestDomain(t *testing.T) {
	hub := startNATS(t, `server_name: hub, jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:-1" }`)
	info, err := hub.Varz(nil)
	require.NoError(t, err)
	leaf := startNATS(t, fmt.Sprintf(
		`server_name: leaf, jetstream { domain: leaf }, leafnodes { remotes: [{ url: "nats://127.0.0.1:%d" }] }`, info.LeafNode.Port))
	onLeaf := []string{"-s", leaf.Addr().String()}
	onHub := append(slices.Clone(onLeaf), "--js-domain", "hub")
	require.Eventually(t, func() bool { return runWith(t, onHub, "ls").status == statusDone }, time.Minute, 10*time.Millisecond)

	require.Zero(t, runWith(t, onLeaf, "add B").status)
	require.Zero(t, runWith(t, onLeaf, "put B color local").status)
	requireWorks(t, onHub...)
	require.Equal(t, "local", runWith(t, onLeaf, "get B color --raw").out)
	requireFails(t, "$JS.typo.API.>: check the domain", append(onLeaf, "--domain", "typo")...)

	writeContext(t, t.TempDir(), "edge", map[string]any{"url": leaf.Addr().String(), "jetstream_domain": "hub"})
	requireWorks(t, "--context", "edge")
	require.Equal(t, "local", runWith(t, []string{"--context", "edge", "--js-domain", "leaf"}, "get B color --raw").out)
}

// writeContext writes a context of the nats tool to a configuration directory, makes that directory
// the one of the test, and returns the path of the file.
func writeContext(t *testing.T, configDir, name string, settings map[string]any) string {
	t.Helper()
	t.Setenv("XDG_CONFIG_HOME", configDir)
	data, err := json.Marshal(settings)
	require.NoError(t, err)
	path := filepath.Join(configDir, "nats", "context", name+".json")
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, data, 0o600))
	return path
}

func TestContext(t *testing.T) {
	cert, key := newCertificate(t)
	public, seed := newNKey(t)
	url := startNATS(t, tlsConfig(cert, key, "handshake_first: true")+fmt.Sprintf(`
		authorization { users: [{ user: ann, password: secret }, { nkey: %s }] }`, public)).Addr().String()
	config := t.TempDir()
	settings := map[string]any{"url": url, "user": "ann", "password": "secret", "ca": cert, "tls_first": true}
	file := writeContext(t, config, "prod", settings)
	settings["password"] = "old-secret"
	writeContext(t, config, "stale", settings)

	t.Setenv(envToken, "meant for kv serve")
	requireWorks(t, "--context", "prod")
	requireWorks(t, "--context", file)
	requireFails(t, `unknown context "typo"`, "--context", "typo")
	requireFails(t, "cannot connect to context stale", "--context", "stale")
	require.Contains(t, runWith(t, []string{"--context", "prod"}, "get Typo color").err, "kv add Typo --context prod")

	// Flags override the context.
	requireWorks(t, "--context", "stale", "--password", "secret")
	requireWorks(t, "--context", "stale", "--nkey", seed)
	other := startNATS(t, tlsConfig(cert, key, "handshake_first: true")).Addr().String()
	requireWorks(t, "--context", "stale", "--server", other)

	// Neither the selected context nor the variables of nats replace the directory.
	require.NoError(t, os.WriteFile(filepath.Join(config, "nats", "context.txt"), []byte("prod"), 0o600))
	t.Setenv("NATS_URL", url)
	t.Setenv("NATS_CONTEXT", "prod")
	t.Setenv("KV_DIR", t.TempDir())
	require.Contains(t, runWith(t, nil, "add B").out, "Directory: ")
}

// A flag for a server must not be ignored, or the command would change the directory.
func TestConnectionFlagsNeedServer(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	for _, flags := range []string{"--token secret", "--js-domain hub", "--tlsfirst", "--context prod", "--replicas 3"} {
		r := runWith(t, []string{"--dir", dir}, "add B "+flags)
		require.NotZero(t, r.status, flags)
		require.Contains(t, r.err, strings.TrimPrefix(strings.Fields(flags)[0], "--"))
	}
	require.NoDirExists(t, dir)
	done(t, dir, "", "add", "B", "--creds", "unused.creds", "--replicas", "1")
}

func TestReplicasFlag(t *testing.T) {
	flags := []string{"-s", startNATS(t, "").Addr().String()}
	require.Contains(t, runWith(t, flags, "add B --replicas 3").err, "not supported in non-clustered mode")
	require.Zero(t, runWith(t, flags, "add B --replicas 1").status)
	require.Contains(t, runWith(t, flags, "edit B --replicas 3").err, "not supported in non-clustered mode")
	require.Equal(t, statusUsage, runWith(t, flags, "add B --replicas 0").status)
}

func TestRedacted(t *testing.T) {
	for line, want := range map[string]string{
		"ls --token secret":                    "ls --token <token>",
		"ls --token=secret --json":             "ls --token=<token> --json",
		"ls --user secret":                     "ls --user <token>",
		"ls --user ann --password secret":      "ls --user ann --password <password>",
		"serve --user=ann --pass=secret":       "serve --user=ann --pass=<password>",
		"ls -s ann:secret=@host:1":             "ls -s ann:<password>@host:1",
		"ls -ssecret@host:1":                   "ls -s<token>@host:1",
		"put B mail ann@host -- --token other": "put B mail ann@host -- --token other",
	} {
		require.Equal(t, want, strings.Join(redacted(strings.Fields(line)), " "))
	}
	require.NotContains(t, runWith(t, nil, "nats kv ls --token secret").err, "secret")
}
