package cli_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// requireHidden checks that a command fails without showing any part of a secret.
func requireHidden(t *testing.T, r clitest.Result, secret string) {
	t.Helper()
	const partLength = 8
	require.NotZero(t, r.Status)
	for line := range strings.Lines(secret) {
		line = strings.TrimPrefix(strings.TrimSpace(line), "data:;base64,")
		for i := 0; i+partLength <= len(line) && !strings.HasPrefix(line, "---"); i++ {
			require.NotContains(t, r.Out+r.Err, line[i:i+partLength])
		}
	}
}

// People and scripts put a secret where its file belongs, and embed secrets that are invalid.
func TestNoMessageContainsSecret(t *testing.T) {
	url := clitest.StartNATS(t, `authorization { token: other }`).Addr().String()
	_, seedFile := newNKey(t)
	cert, keyFile := newCertificate(t)
	seed := clitest.ReadText(t, seedFile)
	for _, secret := range []string{
		seed, clitest.ReadText(t, keyFile), "Zm9vYmFy/cXV4MTIz", embedded("Zm9vYmFyMTIz"), "data:;base64,Zm9v!YmFyMTIz",
		"data:,Zm9vYmFyMTIz", "data:;base64,Zm9vYmFy\nMTIzNDU2Nzg5", "eyJ0eXAiOiJKV1QifQ.eyJzdWIiOiJVQSJ9.c2lnbmF0dXJl",
	} {
		for _, field := range []string{"creds", "nkey", "key", "user_jwt", "user_seed", "token", "password"} {
			settings := map[string]any{"url": url, field: secret}
			maybe := map[string][2]string{"key": {"cert", cert}, "user_seed": {"user_jwt", "x"}, "password": {"user", "ann"}}
			if other, ok := maybe[field]; ok {
				settings[other[0]] = other[1]
			}
			writeContext(t, t.TempDir(), "c", settings)
			requireHidden(t, clitest.RunWith(t, nil, "ls --context c"), secret)
		}
		for _, flags := range [][]string{{"--creds"}, {"--nkey"}, {"--tlscert", cert, "--tlskey"}, {"--jwt"}, {"--jwt", "x", "--seed"}, {"--token"}} {
			requireHidden(t, clitest.RunWith(t, append(flags, secret), "ls -s "+url), secret)
		}
		// A directory ignores --creds, but repeats it in recommended commands.
		requireHidden(t, clitest.RunIn(t, filepath.Join(t.TempDir(), "missing"), "", "ls", "--creds", secret), secret)
	}
	requireHidden(t, clitest.RunWith(t, nil, "ls -s "+url+" --tlsca "+seed), seed)
	for _, flag := range []string{"-token=Zm9vYmFy", `--context={"token":"Zm9vYmFy"}`} {
		requireHidden(t, clitest.RunWith(t, []string{flag}, "ls -s "+url), "Zm9vYmFy")
	}
}

func TestNoMessageContainsPasswordOfAddress(t *testing.T) {
	const password = "Zm9vYmFy"
	host := clitest.NotAServer(t)
	dir := clitest.NewDirectory(t)
	dir.KV("add", "B")
	for _, credentials := range []string{"ann:" + password, password, "ann:" + password + "/x", password + "/x", password + "@x", "ann:" + password + ",%"} {
		url := "nats://" + credentials + "@" + host
		writeContext(t, t.TempDir(), "c", map[string]any{"url": url})
		requireHidden(t, clitest.RunWith(t, nil, "ls --context c"), password)
		requireHidden(t, clitest.RunWith(t, nil, "ls -s "+url), password)
		for _, line := range []string{url + " ls", "ls " + url, "ls B k " + url, "ls --wait " + url, "load B " + url} {
			requireHidden(t, dir.Try(strings.Fields(line)...), password)
		}
	}
}

// No message has a password or a token, whatever is wrong with the address.
func TestSecretsInAddresses(t *testing.T) {
	host := strings.NewReplacer("HOST", clitest.NotAServer(t))
	for url, want := range map[string]string{
		"nats://ann:secret@HOST":             "nats://ann:<password>@HOST",
		"nats://secret@HOST":                 "nats://<token>@HOST",
		"ann:secret@HOST":                    "ann:<password>@HOST",
		"nats://ann:%zz@secret@HOST":         "nats://ann:<password>@HOST",
		"tls://HOST, tls://ann:/secret@HOST": "tls://HOST, tls://ann:<password>@HOST",
	} {
		url, want := host.Replace(url), host.Replace(want)
		r := clitest.RunOn(t, url, "", "ls")
		require.Equal(t, cli.StatusFailed, r.Status)
		require.NotContains(t, r.Err, "secret")
		require.Contains(t, r.Err, "cannot connect to "+want+": ")
		env := cli.NewEnv(t.Context(), nil, nil)
		var root cobra.Command
		env.AddGlobalFlags(&root)
		require.NoError(t, root.PersistentFlags().Set("server", url))
		require.Equal(t, "kv add B --server "+ui.Quoted(want), env.CommandLine([]string{"add", "B"}))
	}
}
