package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// requireHidden checks that a command fails without showing any part of a secret.
func requireHidden(t *testing.T, r result, secret string) {
	t.Helper()
	const partLength = 8
	require.NotZero(t, r.status)
	for line := range strings.Lines(secret) {
		line = strings.TrimPrefix(strings.TrimSpace(line), "data:;base64,")
		for i := 0; i+partLength <= len(line) && !strings.HasPrefix(line, "---"); i++ {
			require.NotContains(t, r.out+r.err, line[i:i+partLength])
		}
	}
}

// People and scripts put a secret where its file belongs, and embed secrets that are invalid.
func TestNoMessageContainsSecret(t *testing.T) {
	url := startNATS(t, `authorization { token: other }`).Addr().String()
	_, seedFile := newNKey(t)
	cert, keyFile := newCertificate(t)
	seed := readText(t, seedFile)
	for _, secret := range []string{
		seed, readText(t, keyFile), "Zm9vYmFy/cXV4MTIz", embedded("Zm9vYmFyMTIz"), "data:;base64,Zm9v!YmFyMTIz",
		"data:,Zm9vYmFyMTIz", "data:;base64,Zm9vYmFy\nMTIzNDU2Nzg5", "eyJ0eXAiOiJKV1QifQ.eyJzdWIiOiJVQSJ9.c2lnbmF0dXJl",
	} {
		for _, field := range []string{"creds", "nkey", "key", "user_jwt", "user_seed", "token", "password"} {
			settings := map[string]any{"url": url, field: secret}
			maybe := map[string][2]string{"key": {"cert", cert}, "user_seed": {"user_jwt", "x"}, "password": {"user", "ann"}}
			if other, ok := maybe[field]; ok {
				settings[other[0]] = other[1]
			}
			writeContext(t, t.TempDir(), "c", settings)
			requireHidden(t, runWith(t, nil, "ls --context c"), secret)
		}
		for _, flags := range [][]string{{"--creds"}, {"--nkey"}, {"--tlscert", cert, "--tlskey"}, {"--jwt"}, {"--jwt", "x", "--seed"}, {"--token"}} {
			requireHidden(t, runWith(t, append(flags, secret), "ls -s "+url), secret)
		}
		// A directory ignores --creds, but repeats it in recommended commands.
		requireHidden(t, runIn(t, filepath.Join(t.TempDir(), "missing"), "", "ls", "--creds", secret), secret)
	}
	requireHidden(t, runWith(t, nil, "ls -s "+url+" --tlsca "+seed), seed)
	for _, flag := range []string{"-token=Zm9vYmFy", `--context={"token":"Zm9vYmFy"}`} {
		requireHidden(t, runWith(t, []string{flag}, "ls -s "+url), "Zm9vYmFy")
	}
}

func TestNoMessageContainsPasswordOfAddress(t *testing.T) {
	const password = "Zm9vYmFy"
	host := notAServer(t)
	dir := newDirectory(t)
	dir.kv("add", "B")
	for _, credentials := range []string{"ann:" + password, password, "ann:" + password + "/x", password + "/x", password + "@x", "ann:" + password + ",%"} {
		url := "nats://" + credentials + "@" + host
		writeContext(t, t.TempDir(), "c", map[string]any{"url": url})
		requireHidden(t, runWith(t, nil, "ls --context c"), password)
		requireHidden(t, runWith(t, nil, "ls -s "+url), password)
		for _, line := range []string{url + " ls", "ls " + url, "ls B k " + url, "ls --wait " + url, "load B " + url} {
			requireHidden(t, dir.try(strings.Fields(line)...), password)
		}
	}
}

func TestServeRejectsUnenforcedFlags(t *testing.T) {
	dir := newDirectory(t)
	for _, flags := range []string{"--creds x.creds", "--creds=", "--creds x.creds --auth secret", "--jwt x", "--seed x", "--nkey x", "--tlsfirst"} {
		r := dir.try(strings.Fields("serve --listen 127.0.0.1:0 " + flags)...)
		assert.Equal(t, statusUsage, r.status, flags)
		assert.Contains(t, r.err, "kv serve does not support --", flags)
	}
	require.Contains(t, dir.try("serve", "--listen", "127.0.0.1:0", "--auth", "env://TOKEN").err, "must be plain text")
	require.NoDirExists(t, dir.dir)
}

func TestFilesAreAsPrivateAsDatabase(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files have no modes")
	}
	for fileMode, opts := range map[fs.FileMode][]kv.OpenOption{0o600: nil, 0o640: {kv.GroupAccess()}} {
		p := newDirectory(t)
		require.NoError(t, writeTo(p.dir, func(*kv.DB) error { return nil }, opts...))
		p.kv("add", "B")
		out := t.TempDir()
		t.Chdir(out)
		for _, line := range []string{"backup all.tar", "export B b.jsonl", "export B b.csv --format csv", "export B --nats nats"} {
			p.kv(strings.Fields(line)...)
		}
		for _, name := range []string{"all.tar", "b.jsonl", "b.csv", "nats", "nats/backup.json", "nats/stream.arc.s2"} {
			info, err := os.Stat(name)
			require.NoError(t, err)
			assert.Equal(t, fileMode, info.Mode().Perm()&^0o110, name)
		}
	}
}
