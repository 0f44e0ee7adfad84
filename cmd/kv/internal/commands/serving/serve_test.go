package serving

import (
	"bufio"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// The command logs which clients it disconnects, and why.
func TestServeLog(t *testing.T) {
	url, log, _ := clitest.ServeLogging(t, filepath.Join(t.TempDir(), "buckets"), "--sync", "100ms")
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "nats://"))
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte("CONNECT {\"name\":\"billing\"}\r\nHELLO\r\n"))
	require.NoError(t, err)
	line, err := log.ReadString('\n')
	require.NoError(t, err)
	require.Contains(t, line, "disconnected "+conn.LocalAddr().String()+" billing: Unknown Protocol Operation")
}

func TestServeSync(t *testing.T) {
	for _, when := range []string{"", "soon", "-1s", "0s"} {
		r := clitest.RunIn(t, t.TempDir(), "", "serve", "--listen", "127.0.0.1:0", "--sync", when)
		require.Equal(t, cli.StatusUsage, r.Status)
		require.Contains(t, r.Err, "it can be always, never, or a time such as 100ms")
	}
}

// The writes of clients are in the directory.
func TestServe(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	url, stop := clitest.Serve(t, dir)
	nc, err := nats.Connect(url, nats.Timeout(time.Minute))
	require.NoError(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	require.NoError(t, err)
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "Bucket1"})
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "Key1", "Value1")
	require.NoError(t, err)
	stop()
	var out strings.Builder
	screen := &ui.Screen{In: strings.NewReader(""), Out: bufio.NewWriter(&out), Err: io.Discard}
	require.Equal(t, cli.StatusDone, clitest.Run(t.Context(), []string{"--dir", dir, "get", "--raw", "Bucket1", "Key1"}, screen))
	assert.Equal(t, "Value1", out.String())
}

// There is no authentication, so other computers must not connect.
func TestServeLoopbackOnly(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	var said strings.Builder
	screen := &ui.Screen{In: strings.NewReader(""), Out: bufio.NewWriter(io.Discard), Err: &said}
	require.Equal(t, cli.StatusUsage, clitest.Run(t.Context(), []string{"--dir", dir, "serve", "--listen", "0.0.0.0:0"}, screen))
	assert.Contains(t, said.String(), "would let other computers connect")
	assert.NoDirExists(t, dir)
}

// The original command line of NATS works with "kv serve". These are the commands of the article in
// testdata/script/article.txtar, with a part of what each shows. The first run builds the program.
func TestServeNATSCommandLine(t *testing.T) {
	t.Parallel()
	const module, patience = "github.com/nats-io/natscli/nats@v0.5.1", 4 * time.Minute
	testsize.SkipUnlessFull(t)
	bin := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	install := exec.CommandContext(ctx, "go", "install", module)
	install.WaitDelay = time.Second // for programs that it has started
	install.Env = append(os.Environ(), "GOBIN="+bin, "GOWORK=off")
	if out, err := install.CombinedOutput(); err != nil {
		t.Skipf("cannot install %s: %v\n%s", module, err, out)
	}
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "buckets"))
	home := t.TempDir()
	for _, row := range []struct{ command, want string }{
		{"ls", "No Key-Value buckets found"},
		{"add Bucket1", "History Kept: 1"},
		{"create Bucket1 Key1", ""},
		{"create Bucket1 Key1", "wrong last sequence: 1: key exists"},
		{"ls Bucket1", "Key1"},
		{"get Bucket1 Key1", "Bucket1 > Key1 revision: 1 created @ "},
		{"get --raw Bucket1 Key1", ""},
		{"history Bucket1 Key1", "│ Key1 │        1 │ PUT │"},
		{"del Bucket1 --force", ""},
		{"add --history=3 Bucket1", "History Kept: 3"},
		{"create Bucket1 Key1 Value1", "Value1"},
		{"update Bucket1 Key1 Value2 1", "Value2"},
		{"update Bucket1 Key1 Value3 2", "Value3"},
		{"update Bucket1 Key1 Value4 2", "wrong last sequence: 3"},
		{"update Bucket1 Key1 Value4 3", "Value4"},
		{"put Bucket1 Key1 Value5", "Value5"},
		{"history Bucket1 Key1", "│ Key1 │        5 │ PUT │"},
		{"revert Bucket1 Key1 3 --force", "Value3"},
		{"info Bucket1", "Values Stored: 3"},
		{"del Bucket1 Key1 --force", ""},
		{"purge Bucket1 Key1 --force", ""},
		{"compact Bucket1 --force", ""},
	} {
		cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "nats"), append([]string{"--server", url, "--timeout", "1m", "kv"}, strings.Fields(row.command)...)...)
		cmd.Env = append(os.Environ(), "HOME="+home, "XDG_CONFIG_HOME="+home)
		out, _ := cmd.CombinedOutput() // some commands fail
		assert.Contains(t, string(out), row.want, row.command)
		assert.Equal(t, strings.Contains(row.want, "wrong last"), strings.Contains(string(out), "error"), "%s: %s", row.command, out)
	}
}

func TestServeAuthentication(t *testing.T) {
	for name, c := range map[string]struct {
		env           map[string]string
		serve, client []string
		need          string
	}{
		"token":             {serve: []string{"--auth", "secret"}, client: []string{"--token", "secret"}, need: cli.EnvToken},
		"flag of a client":  {serve: []string{"--token", "secret"}, client: []string{"--token", "secret"}, need: cli.EnvToken},
		"password":          {serve: []string{"--user", "ann", "--pass", "secret"}, client: []string{"--user", "ann", "--password", "secret"}, need: cli.EnvPassword},
		"token variable":    {env: map[string]string{cli.EnvToken: "secret"}, need: cli.EnvToken},
		"password variable": {env: map[string]string{cli.EnvPassword: "secret"}, serve: []string{"--user", "ann"}, client: []string{"--user", "ann"}, need: cli.EnvPassword},
	} {
		t.Run(name, func(t *testing.T) {
			for variable, value := range c.env {
				t.Setenv(variable, value)
			}
			dir := filepath.Join(t.TempDir(), "buckets")
			server := clitest.StartCommand(t, append([]string{"serve", "--dir", dir, "--listen", "127.0.0.1:0"}, c.serve...)...)
			url := strings.TrimPrefix(server.Next(), "Listening on nats://")
			server.Expect("Clients need the")
			clitest.RequireWorks(t, append(c.client, "-s", url)...)

			clitest.RequireFails(t, "The server rejected the credentials", "-s", url, "--token", "wrong-secret")
			refusal := server.Next()
			require.Contains(t, refusal, "Authorization Violation")
			require.NotContains(t, refusal, "secret")

			// Commands that use the directory need no credentials. Without the socket they say how to write.
			clitest.Done(t, dir, "", "ls")
			clitest.Done(t, dir, "", "add", "Shared")
			require.NoError(t, os.Remove(filepath.Join(dir, ".share.sock")))
			r := clitest.RunIn(t, dir, "", "add", "B", "--wait", "1ms")
			require.Contains(t, r.Err, "--server "+url)
			require.Contains(t, r.Err, c.need)
			served, err := os.ReadFile(filepath.Join(dir, backend.ServedFile))
			require.NoError(t, err)
			require.NotContains(t, string(served), "secret")
		})
	}
}

// A mistake in the credentials never starts an open server.
func TestServeIncompleteCredentials(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	rejects := func(cause string, flags ...string) {
		t.Helper()
		r := clitest.RunIn(t, dir, "", append([]string{"serve", "--listen", "127.0.0.1:0"}, flags...)...)
		require.Equal(t, cli.StatusUsage, r.Status, r.Err)
		require.Contains(t, r.Err, cause)
		require.NoDirExists(t, dir)
	}
	rejects("it is empty", "--auth", "")
	rejects("no password", "--user", "ann")
	rejects("no user", "--pass", "x")
	rejects("either a token or a user", "--auth", "x", "--user", "ann", "--pass", "x")
	rejects("bcrypt", "--user", "ann", "--pass", "$2a$11$abcdefghijklmnopqrstuv")
	rejects("does not support --tlscert", "--tlscert", "cert.pem", "--tlskey", "key.pem")
	t.Setenv(cli.EnvToken, "")
	rejects("KV_TOKEN is empty")
}

func TestServeRejectsUnenforcedFlags(t *testing.T) {
	dir := clitest.NewDirectory(t)
	for _, flags := range []string{"--creds x.creds", "--creds=", "--creds x.creds --auth secret", "--jwt x", "--seed x", "--nkey x", "--tlsfirst"} {
		r := dir.Try(strings.Fields("serve --listen 127.0.0.1:0 " + flags)...)
		assert.Equal(t, cli.StatusUsage, r.Status, flags)
		assert.Contains(t, r.Err, "kv serve does not support --", flags)
	}
	require.Contains(t, dir.Try("serve", "--listen", "127.0.0.1:0", "--auth", "env://TOKEN").Err, "must be plain text")
	require.NoDirExists(t, dir.Dir)
}

func TestServeAcceptsAKeyFile(t *testing.T) {
	dir, key := filepath.Join(t.TempDir(), "buckets"), filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(key, []byte("6b78de6033837e58028c6aaaf13e10fb64f2a7b6cb56d265028c6aaaf13e10fb"), 0o600))
	server := clitest.StartCommand(t, "serve", "--dir", dir, "--key-file", key, "--listen", "127.0.0.1:0")
	url := strings.TrimPrefix(server.Next(), "Listening on ")
	server.Expect("Clients need the token")
	clitest.RequireWorks(t, "--server", url)
	require.Contains(t, clitest.RunIn(t, dir, "", "ls").Err, "is encrypted")
}

func TestServeMakesATokenByDefault(t *testing.T) {
	server := clitest.StartCommand(t, "serve", "--dir", filepath.Join(t.TempDir(), "buckets"), "--listen", "127.0.0.1:0")
	url := strings.TrimPrefix(server.Next(), "Listening on ")
	server.Expect("Clients need the token")
	clitest.RequireWorks(t, "--server", url)
	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	require.NoError(t, err)
	conn.Close()
	_, address, _ := strings.Cut(url, "@")
	_, err = nats.Connect(address, nats.Timeout(time.Minute))
	require.ErrorIs(t, err, nats.ErrAuthorization)
}
