package cli_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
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

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestToken(t *testing.T) {
	url := clitest.StartNATS(t, `authorization { token: secret }`).Addr().String()
	clitest.RequireWorks(t, "-s", url, "--token", "secret")
	clitest.RequireWorks(t, "-s", url, "--user", "secret") // as with nats
	clitest.RequireFails(t, "The server requires credentials", "-s", url)
	clitest.RequireFails(t, "The server rejected the credentials", "-s", url, "--token", "secret2")
	clitest.RequireFails(t, "The server rejected the credentials", "-s", "secret2@"+url)
	clitest.RequireFails(t, "the address contains credentials", "-s", "secret2@"+url, "--token", "secret")

	t.Setenv(cli.EnvToken, "secret")
	clitest.RequireWorks(t, "-s", url)
	t.Setenv(cli.EnvToken, "secret2")
	clitest.RequireWorks(t, "-s", url, "--token", "secret")
}

func TestUser(t *testing.T) {
	url := clitest.StartNATS(t, `authorization { user: ann, password: secret }`).Addr().String()
	clitest.RequireWorks(t, "-s", url, "--user", "ann", "--password", "secret")
	clitest.RequireFails(t, "The server rejected the credentials", "-s", url, "--user", "ann", "--password", "secret2")
	clitest.RequireFails(t, "a password needs --user", "-s", url, "--password", "secret")
	clitest.RequireFails(t, "either a token or a user", "-s", url, "--user", "ann", "--token", "secret")

	r := clitest.RunWith(t, []string{"-s", url, "--user", "ann", "--password", "secret"}, "get Typo color")
	require.Contains(t, r.Err, "kv add Typo --server "+url+" --user ann --password <password>")

	t.Setenv(cli.EnvPassword, "secret")
	clitest.RequireWorks(t, "-s", url, "--user", "ann")
	t.Setenv(cli.EnvUser, "ann")
	clitest.RequireWorks(t, "-s", url)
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
	return public, clitest.TempFile(t, "user.nk", string(seed))
}

func TestNKey(t *testing.T) {
	public, seed := newNKey(t)
	_, otherSeed := newNKey(t)
	url := clitest.StartNATS(t, fmt.Sprintf(`authorization { users: [{ nkey: %s }] }`, public)).Addr().String()
	clitest.RequireWorks(t, "-s", url, "--nkey", seed)
	clitest.RequireFails(t, "The server rejected the credentials", "-s", url, "--nkey", otherSeed)
	clitest.RequireFails(t, "reading the nkey in", "-s", url, "--nkey", clitest.TempFile(t, "user.nk", "secret"))
}

// A server does not respond to a forbidden request. No command may wait for it indefinitely.
func TestPermissionDenied(t *testing.T) {
	t.Parallel() // it waits for timeouts
	url := clitest.StartNATS(t, `authorization { users: [
		{ user: admin, password: secret }
		{ user: ann, password: secret, permissions: { publish: { allow: "$JS.API.STREAM.INFO.*" } } }
	] }`).Addr().String()
	clitest.MustRunOn(t, "admin:secret@"+url, "add B", "put B k v")
	var commands sync.WaitGroup
	for _, line := range []string{"ls", "ls B", "get B k", "put B k v", "watch B", "compact B -f", "get B k --at 1"} {
		commands.Go(func() {
			r := clitest.RunOn(t, "ann:secret@"+url, "", strings.Fields(line)...)
			assert.Equal(t, cli.StatusFailed, r.Status, line)
			assert.Contains(t, r.Err, "not authorized", line)
		})
	}
	commands.Wait()
}

func TestTLS(t *testing.T) {
	cert, key := newCertificate(t)
	otherCert, otherKey := newCertificate(t)

	url := clitest.StartNATS(t, tlsConfig(cert, key, "")).Addr().String()
	clitest.RequireWorks(t, "-s", url, "--tlsca", cert)
	clitest.RequireFails(t, "cannot be verified", "-s", url)
	clitest.RequireFails(t, "cannot be verified", "-s", "tls://"+url, "--tlsca", otherCert)
	clitest.RequireFails(t, "without --tlsfirst", "-s", url, "--tlsca", cert, "--tlsfirst")
	clitest.RequireFails(t, "missing.pem", "-s", url, "--tlsca", "missing.pem")
	clitest.RequireFails(t, "must be used together", "-s", url, "--tlscert", cert)

	mutual := fmt.Sprintf("verify: true, ca_file: %q", filepath.ToSlash(cert))
	url = clitest.StartNATS(t, tlsConfig(cert, key, mutual)).Addr().String()
	clitest.RequireWorks(t, "-s", url, "--tlsca", cert, "--tlscert", cert, "--tlskey", key)
	clitest.RequireFails(t, "may require a client certificate", "-s", url, "--tlsca", cert)
	clitest.RequireFails(t, "may require a client certificate", "-s", url, "--tlsca", cert, "--tlscert", otherCert, "--tlskey", otherKey)

	url = clitest.StartNATS(t, "").Addr().String()
	clitest.RequireFails(t, "The server does not offer TLS", "-s", "tls://"+url)
	clitest.RequireFails(t, "The server does not offer TLS", "-s", url, "--tlsca", cert)
}

func TestTLSFirst(t *testing.T) {
	t.Parallel() // it waits for a timeout
	cert, key := newCertificate(t)
	url := clitest.StartNATS(t, tlsConfig(cert, key, "handshake_first: true")).Addr().String()
	clitest.RequireWorks(t, "-s", url, "--tlsca", cert, "--tlsfirst")
	clitest.RequireWorks(t, "-s", url, "--tlsca", cert, "--tls-first")
	clitest.RequireFails(t, "add --tlsfirst", "-s", url, "--tlsca", cert)
}

// With a domain, a client of a leaf node uses the buckets of the hub, although the leaf has a
// bucket of the same name.
func TestDomain(t *testing.T) {
	hub := clitest.StartNATS(t, `server_name: hub, jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:-1" }`)
	info, err := hub.Varz(nil)
	require.NoError(t, err)
	leaf := clitest.StartNATS(t, fmt.Sprintf(
		`server_name: leaf, jetstream { domain: leaf }, leafnodes { remotes: [{ url: "nats://127.0.0.1:%d" }] }`, info.LeafNode.Port))
	onLeaf := []string{"-s", leaf.Addr().String()}
	onHub := append(slices.Clone(onLeaf), "--js-domain", "hub")
	require.Eventually(t, func() bool { return clitest.RunWith(t, onHub, "ls").Status == cli.StatusDone }, time.Minute, 10*time.Millisecond)

	require.Zero(t, clitest.RunWith(t, onLeaf, "add B").Status)
	require.Zero(t, clitest.RunWith(t, onLeaf, "put B color local").Status)
	clitest.RequireWorks(t, onHub...)
	require.Equal(t, "local", clitest.RunWith(t, onLeaf, "get B color --raw").Out)
	clitest.RequireFails(t, "$JS.typo.API.>: check the domain", append(onLeaf, "--domain", "typo")...)

	writeContext(t, t.TempDir(), "edge", map[string]any{"url": leaf.Addr().String(), "jetstream_domain": "hub"})
	clitest.RequireWorks(t, "--context", "edge")
	require.Equal(t, "local", clitest.RunWith(t, []string{"--context", "edge", "--js-domain", "leaf"}, "get B color --raw").Out)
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
	url := clitest.StartNATS(t, tlsConfig(cert, key, "handshake_first: true")+fmt.Sprintf(`
		authorization { users: [{ user: ann, password: secret }, { nkey: %s }] }`, public)).Addr().String()
	config := t.TempDir()
	settings := map[string]any{"url": url, "user": "ann", "password": "secret", "ca": cert, "tls_first": true}
	file := writeContext(t, config, "prod", settings)
	settings["password"] = "old-secret"
	writeContext(t, config, "stale", settings)

	t.Setenv(cli.EnvToken, "meant for kv serve")
	clitest.RequireWorks(t, "--context", "prod")
	clitest.RequireWorks(t, "--context", file)
	clitest.RequireFails(t, `unknown context "typo"`, "--context", "typo")
	clitest.RequireFails(t, "cannot connect to context stale", "--context", "stale")
	require.Contains(t, clitest.RunWith(t, []string{"--context", "prod"}, "get Typo color").Err, "kv add Typo --context prod")

	// Flags override the context.
	clitest.RequireWorks(t, "--context", "stale", "--password", "secret")
	clitest.RequireWorks(t, "--context", "stale", "--nkey", seed)
	other := clitest.StartNATS(t, tlsConfig(cert, key, "handshake_first: true")).Addr().String()
	clitest.RequireWorks(t, "--context", "stale", "--server", other)

	// Neither the selected context nor the variables of nats replace the directory.
	require.NoError(t, os.WriteFile(filepath.Join(config, "nats", "context.txt"), []byte("prod"), 0o600))
	t.Setenv("NATS_URL", url)
	t.Setenv("NATS_CONTEXT", "prod")
	t.Setenv("KV_DIR", t.TempDir())
	require.Contains(t, clitest.RunWith(t, nil, "add B").Out, "Directory: ")
}

// A flag for a server must not be ignored, or the command would change the directory.
func TestConnectionFlagsNeedServer(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	for _, flags := range []string{"--token secret", "--js-domain hub", "--tlsfirst", "--context prod", "--replicas 3"} {
		r := clitest.RunWith(t, []string{"--dir", dir}, "add B "+flags)
		require.NotZero(t, r.Status, flags)
		require.Contains(t, r.Err, strings.TrimPrefix(strings.Fields(flags)[0], "--"))
	}
	require.NoDirExists(t, dir)
	clitest.Done(t, dir, "", "add", "B", "--creds", "unused.creds", "--replicas", "1")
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
		require.Equal(t, want, strings.Join(cli.Redacted(strings.Fields(line)), " "))
	}
	require.NotContains(t, clitest.RunWith(t, nil, "nats kv ls --token secret").Err, "secret")
}

// newCertificate writes a self-signed certificate for 127.0.0.1, which suits a server, a client
// and their certificate authority.
func newCertificate(t *testing.T) (certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	template.Subject.CommonName = rand.Text()
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	encode := func(kind string, der []byte) string {
		return clitest.TempFile(t, "file.pem", string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	return encode("CERTIFICATE", cert), encode("PRIVATE KEY", private)
}

// tlsConfig returns the TLS section of a server configuration.
func tlsConfig(cert, key, more string) string {
	return fmt.Sprintf("tls { cert_file: %q, key_file: %q, %s }", filepath.ToSlash(cert), filepath.ToSlash(key), more)
}
