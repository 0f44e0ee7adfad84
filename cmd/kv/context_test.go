package main

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func embedded(content string) string {
	return "data:;base64," + base64.StdEncoding.EncodeToString([]byte(content))
}

// references returns the ways in which a context can refer to a secret.
func references(t *testing.T, content string) []string {
	variable := "CONTEXT_" + newBucketName()
	t.Setenv(variable, content)
	return []string{"env://" + variable, "file://" + tempFile(t, "file", content+"\n"), embedded(content)}
}

// requireConnects checks that a context with some settings works.
func requireConnects(t *testing.T, settings map[string]any, flags ...string) {
	t.Helper()
	writeContext(t, t.TempDir(), "c", settings)
	r := runWith(t, flags, "ls --context c")
	require.Zero(t, r.status, "%v: %s", settings, r.err)
}

func readText(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(data)
}

func TestContextReferences(t *testing.T) {
	public, seedFile := newNKey(t)
	url := startNATS(t, fmt.Sprintf(`authorization { users: [
		{ user: ann, password: secret }, { user: bob, password: "op:secret" }, { nkey: %s }] }`, public)).Addr().String()
	for _, password := range references(t, "secret") {
		requireConnects(t, map[string]any{"url": url, "user": "ann", "password": password})
		succeeded(t, runWith(t, []string{"--password", password}, "ls --user ann -s "+url))
	}
	requireConnects(t, map[string]any{"url": url, "user": "bob", "password": "op:secret"})
	requireConnects(t, map[string]any{"url": url, "user": "ann", "password": "secret", "nkey": "unused"})
	succeeded(t, runWith(t, nil, "ls --user bob --password op:secret -s "+url))

	t.Setenv("KEYS", filepath.Dir(seedFile))
	for _, nkey := range append(references(t, readText(t, seedFile)), "$KEYS/user.nk") {
		requireConnects(t, map[string]any{"url": url, "nkey": nkey})
	}
	writeContext(t, t.TempDir(), "c", map[string]any{"url": url, "user": "ann", "password": "env://KV_TEST_UNSET"})
	requireFails(t, `variable "KV_TEST_UNSET" is not set`, "--context", "c")

	url = startNATS(t, `authorization { token: secret }`).Addr().String()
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
	return startNATS(t, config).Addr().String(), sign(jwt.NewUserClaims(userKey), account), string(userSeed)
}

func TestJWT(t *testing.T) {
	url, userJWT, seed := startOperator(t)
	creds, err := jwt.FormatUserConfig(userJWT, []byte(seed))
	require.NoError(t, err)
	credsFile := tempFile(t, "user.creds", string(creds))
	for _, reference := range append(references(t, string(creds)), credsFile) {
		requireConnects(t, map[string]any{"url": url, "creds": reference})
	}
	requireConnects(t, map[string]any{"url": url, "user_jwt": userJWT, "user_seed": seed})
	requireConnects(t, map[string]any{"url": url, "user_jwt": embedded(userJWT), "user_seed": embedded(seed)})
	for _, flags := range [][]string{
		{"--jwt", userJWT, "--seed", seed},
		{"--jwt", tempFile(t, "user.jwt", userJWT), "--seed", tempFile(t, "user.nk", seed)},
		{"--creds", embedded(string(creds))},
		{"--creds", credsFile, "--user", "ann", "--password", "for a callout"},
	} {
		r := runWith(t, flags, "get Typo color -s "+url)
		require.Equal(t, statusNotFound, r.status, r.err)
		require.Contains(t, r.err, "kv add Typo")
		for _, secret := range []string{userJWT, seed, "base64"} {
			require.NotContains(t, r.err, secret)
		}
	}
}

// Variables complete a context, and replace credentials that the server rejects.
func TestVariablesWithContext(t *testing.T) {
	url := startNATS(t, `authorization { user: ann, password: secret }`).Addr().String()
	t.Setenv(envServer, notAServer(t))
	t.Setenv(envPassword, "secret2")
	requireConnects(t, map[string]any{"url": url, "user": "ann", "password": "secret"})
	require.Contains(t, runWith(t, nil, "ls --context c").err, "the address of the context overrides KV_SERVER")

	t.Setenv(envPassword, "secret")
	requireConnects(t, map[string]any{"url": url, "user": "ann"})
	requireConnects(t, map[string]any{"url": url, "user": "ann", "password": "stale"})
	requireFails(t, "rejected the credentials", "--context", "c", "--password", "secret2")
	t.Setenv(envUser, "ann")
	requireConnects(t, map[string]any{"url": url})
	t.Setenv(envServer, url)
	requireConnects(t, map[string]any{"description": "no address"})
	require.NotContains(t, runWith(t, nil, "ls --context c").err, "overrides")
}

func TestInboxPrefix(t *testing.T) {
	url := startNATS(t, `authorization { users: [
		{ user: ann, password: secret, permissions: { subscribe: { allow: "_IN_ann.>" } } }
	] }`).Addr().String()
	requireWorks(t, "-s", "ann:secret@"+url, "--inbox-prefix", "_IN_ann", "--timeout", "1m", "--no-context")
}

func TestFlagsOfNATS(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"1y": 365 * day, "1Y1M": 395 * day, "2W1D": 15 * day, "1.5y": 547*day + 12*time.Hour, "1m": time.Minute,
		"1ms": time.Millisecond,
	} {
		got, err := parseDuration(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}
	_, err := parseDuration("1000y")
	require.Error(t, err)

	dir := newDirectory(t)
	for size, want := range map[string]string{"1KB": "is 1,000 bytes; for the size that nats sets, write 1KiB", "2 m": "write 2MiB"} {
		require.Contains(t, dir.kv("add", newBucketName(), "--max-bucket-size", size).err, want)
	}
	require.Empty(t, dir.kv("add", "B", "--max-value-size", "1KiB", "--storage", "file", "--timeout", "1m").err)
	require.Contains(t, dir.kv("add", "C", "--storage", "memory").err, "--storage applies once the bucket moves to a server")

	server := newServer(t)
	server.kv(strings.Fields("add B --storage m --compress --tags a --tags b --source C --republish-destination x.>")...)
	require.Contains(t, server.try("add", "D", "--mirror-domain", "hub").err, "needs the bucket to mirror")
	require.Contains(t, server.try("add", "D", "--republish-headers").err, "needs a destination")
	settings := server.settings("B")
	assert.Equal(t, "memory", settings["storage"])
	assert.Equal(t, "s2", settings["compression"])
	assert.Equal(t, []any{"a", "b"}, settings["placement"].(map[string]any)["tags"])
	assert.Len(t, settings["sources"], 1)
	assert.NotNil(t, settings["republish"])
}
