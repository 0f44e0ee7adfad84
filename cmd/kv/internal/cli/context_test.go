package cli_test

import (
	"encoding/base64"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func embedded(content string) string {
	return "data:;base64," + base64.StdEncoding.EncodeToString([]byte(content))
}

// references returns the ways in which a context can refer to a secret.
func references(t *testing.T, content string) []string {
	variable := "CONTEXT_" + clitest.NewBucketName()
	t.Setenv(variable, content)
	return []string{"env://" + variable, "file://" + clitest.TempFile(t, "file", content+"\n"), embedded(content)}
}

// requireConnects checks that a context with some settings works.
func requireConnects(t *testing.T, settings map[string]any, flags ...string) {
	t.Helper()
	writeContext(t, t.TempDir(), "c", settings)
	r := clitest.RunWith(t, flags, "ls --context c")
	require.Zero(t, r.Status, "%v: %s", settings, r.Err)
}

func TestContextReferences(t *testing.T) {
	public, seedFile := newNKey(t)
	url := clitest.StartNATS(t, fmt.Sprintf(`authorization { users: [
		{ user: ann, password: secret }, { user: bob, password: "op:secret" }, { nkey: %s }] }`, public)).Addr().String()
	for _, password := range references(t, "secret") {
		requireConnects(t, map[string]any{"url": url, "user": "ann", "password": password})
		clitest.Succeeded(t, clitest.RunWith(t, []string{"--password", password}, "ls --user ann -s "+url))
	}
	requireConnects(t, map[string]any{"url": url, "user": "bob", "password": "op:secret"})
	requireConnects(t, map[string]any{"url": url, "user": "ann", "password": "secret", "nkey": "unused"})
	clitest.Succeeded(t, clitest.RunWith(t, nil, "ls --user bob --password op:secret -s "+url))

	t.Setenv("KEYS", filepath.Dir(seedFile))
	for _, nkey := range append(references(t, clitest.ReadText(t, seedFile)), "$KEYS/user.nk") {
		requireConnects(t, map[string]any{"url": url, "nkey": nkey})
	}
	writeContext(t, t.TempDir(), "c", map[string]any{"url": url, "user": "ann", "password": "env://KV_TEST_UNSET"})
	clitest.RequireFails(t, `variable "KV_TEST_UNSET" is not set`, "--context", "c")

	url = clitest.StartNATS(t, `authorization { token: secret }`).Addr().String()
	for _, token := range references(t, "secret") {
		requireConnects(t, map[string]any{"url": url, "token": token})
	}
}

// startOperator starts a server that authenticates users by JWT, and returns a user's credentials.
func startOperator(t *testing.T) (url, userJWT, seed string) {
	newPair := func(create func() (nkeys.KeyPair, error)) (nkeys.KeyPair, string) {
		pair, err := create()
		require.NoError(t, err)
		public, err := pair.PublicKey()
		require.NoError(t, err)
		return pair, public
	}
	sign := func(claims jwt.Claims, issuer nkeys.KeyPair) string {
		token, err := claims.Encode(issuer)
		require.NoError(t, err)
		return token
	}
	operator, operatorKey := newPair(nkeys.CreateOperator)
	_, systemKey := newPair(nkeys.CreateAccount)
	account, accountKey := newPair(nkeys.CreateAccount)
	user, userKey := newPair(nkeys.CreateUser)
	claims := jwt.NewAccountClaims(accountKey)
	claims.Limits.DiskStorage = -1
	config := fmt.Sprintf("operator: %q\nsystem_account: %s\nresolver: MEMORY\nresolver_preload: { %s: %q, %s: %q }",
		sign(jwt.NewOperatorClaims(operatorKey), operator), systemKey,
		systemKey, sign(jwt.NewAccountClaims(systemKey), operator), accountKey, sign(claims, operator))
	userSeed, err := user.Seed()
	require.NoError(t, err)
	return clitest.StartNATS(t, config).Addr().String(), sign(jwt.NewUserClaims(userKey), account), string(userSeed)
}

func TestJWT(t *testing.T) {
	url, userJWT, seed := startOperator(t)
	creds, err := jwt.FormatUserConfig(userJWT, []byte(seed))
	require.NoError(t, err)
	credsFile := clitest.TempFile(t, "user.creds", string(creds))
	for _, reference := range append(references(t, string(creds)), credsFile) {
		requireConnects(t, map[string]any{"url": url, "creds": reference})
	}
	requireConnects(t, map[string]any{"url": url, "user_jwt": userJWT, "user_seed": seed})
	requireConnects(t, map[string]any{"url": url, "user_jwt": embedded(userJWT), "user_seed": embedded(seed)})
	for _, flags := range [][]string{
		{"--jwt", userJWT, "--seed", seed},
		{"--jwt", clitest.TempFile(t, "user.jwt", userJWT), "--seed", clitest.TempFile(t, "user.nk", seed)},
		{"--creds", embedded(string(creds))},
		{"--creds", credsFile, "--user", "ann", "--password", "for a callout"},
	} {
		r := clitest.RunWith(t, flags, "get Typo color -s "+url)
		require.Equal(t, cli.StatusNotFound, r.Status, r.Err)
		require.Contains(t, r.Err, "kv add Typo")
		for _, secret := range []string{userJWT, seed, "base64"} {
			require.NotContains(t, r.Err, secret)
		}
	}
}

// The client takes the seed, or the whole file, for the JWT if it finds none.
func TestCredentialsWithoutAJWTAreRejectedBeforeConnecting(t *testing.T) {
	url, userJWT, seed := startOperator(t)
	formatted, err := jwt.FormatUserConfig(userJWT, []byte(seed))
	require.NoError(t, err)
	tidy := string(formatted)
	for text, cause := range map[string]string{
		strings.ReplaceAll(tidy, "\n", " \n"):           "trailing spaces",
		strings.Replace(tidy, userJWT, userJWT+"\n", 1): "blank lines",
		seed + "\n":                  "--nkey",
		userJWT + "\n" + seed + "\n": "alone between its BEGIN and END lines",
	} {
		file := clitest.TempFile(t, "user.creds", text)
		for _, flags := range [][]string{{"--creds", file}, {"--creds", embedded(text)}, {"--jwt", file}, {"--creds", file, "--user", "ann", "--password", "x"}} {
			r := clitest.RunWith(t, flags, "ls -s "+clitest.NotAServer(t))
			if flags[1] != file && strings.Contains(r.Err, "nkeys:") { // the seed cannot be read either
				continue
			}
			require.Contains(t, r.Err, cause, flags)
			require.NotContains(t, r.Err, seed)
		}
	}
	for _, text := range []string{strings.ReplaceAll(tidy, "\n", "\r\n"), "\ufeff# for ann\n\n" + tidy + "\n"} {
		requireConnects(t, map[string]any{"url": url, "creds": clitest.TempFile(t, "user.creds", text)})
	}
}

// Variables complete a context, and replace credentials that the server rejects.
func TestVariablesWithContext(t *testing.T) {
	url := clitest.StartNATS(t, `authorization { user: ann, password: secret }`).Addr().String()
	t.Setenv(cli.EnvServer, clitest.NotAServer(t))
	t.Setenv(cli.EnvPassword, "secret2")
	requireConnects(t, map[string]any{"url": url, "user": "ann", "password": "secret"})
	require.Contains(t, clitest.RunWith(t, nil, "ls --context c").Err, "the address of the context overrides KV_SERVER")

	t.Setenv(cli.EnvPassword, "secret")
	requireConnects(t, map[string]any{"url": url, "user": "ann"})
	requireConnects(t, map[string]any{"url": url, "user": "ann", "password": "stale"})
	clitest.RequireFails(t, "rejected the credentials", "--context", "c", "--password", "secret2")
	t.Setenv(cli.EnvUser, "ann")
	requireConnects(t, map[string]any{"url": url})
	t.Setenv(cli.EnvServer, url)
	requireConnects(t, map[string]any{"description": "no address"})
	require.NotContains(t, clitest.RunWith(t, nil, "ls --context c").Err, "overrides")
}

func TestInboxPrefix(t *testing.T) {
	url := clitest.StartNATS(t, `authorization { users: [
		{ user: ann, password: secret, permissions: { subscribe: { allow: "_IN_ann.>" } } }
	] }`).Addr().String()
	clitest.RequireWorks(t, "-s", "ann:secret@"+url, "--inbox-prefix", "_IN_ann", "--timeout", "1m", "--no-context")
}

func TestFlagsOfNATS(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"1y": 365 * day, "1Y30d": 395 * day, "2W1D": 15 * day, "1.5y": 547*day + 12*time.Hour, "1m": time.Minute,
		"1ms": time.Millisecond,
	} {
		got, err := cli.ParseDuration(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}
	_, err := cli.ParseDuration("1000y")
	require.Error(t, err)

	dir := clitest.NewDirectory(t)
	for size, want := range map[string]string{"1KB": "is 1,000 bytes; for the size that nats sets, write 1KiB", "2 m": "write 2MiB"} {
		require.Contains(t, dir.KV("add", clitest.NewBucketName(), "--max-bucket-size", size).Err, want)
	}
	require.Empty(t, dir.KV("add", "B", "--max-value-size", "1KiB", "--storage", "file", "--timeout", "1m").Err)
	require.Contains(t, dir.KV("add", "C", "--storage", "memory").Err, "--storage applies once the bucket moves to a server")

	server := clitest.NewServer(t)
	server.KV(strings.Fields("add B --storage m --compress --tags a --tags b --source C --republish-destination x.>")...)
	require.Contains(t, server.Try("add", "D", "--mirror-domain", "hub").Err, "needs the bucket to mirror")
	require.Contains(t, server.Try("add", "D", "--republish-headers").Err, "needs a destination")
	settings := server.Settings("B")
	assert.Equal(t, "memory", settings["storage"])
	assert.Equal(t, "s2", settings["compression"])
	assert.Equal(t, []any{"a", "b"}, settings["placement"].(map[string]any)["tags"])
	assert.Len(t, settings["sources"], 1)
	assert.NotNil(t, settings["republish"])
}
