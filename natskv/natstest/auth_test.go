package natstest

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
)

// protectedServers start a server that requires credentials, and return its address.
var protectedServers = map[string]func(*testing.T, natskv.Credentials) string{
	"natskv": func(t *testing.T, c natskv.Credentials) string {
		s := natskv.NewServer(kv.New())
		t.Cleanup(s.Close)
		require.NoError(t, s.RequireAuth(c))
		l := listen(t, 0)
		go func() { _ = s.Serve(l) }()
		return l.Addr().String()
	},
	"server": func(t *testing.T, c natskv.Credentials) string {
		s := startListening(t, &server.Options{
			Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: t.TempDir(), NoLog: true, NoSigs: true,
			Authorization: c.Token, Username: c.User, Password: c.Password, AuthTimeout: 60,
		})
		t.Cleanup(s.WaitForShutdown)
		t.Cleanup(s.Shutdown)
		return s.Addr().String()
	},
}

var (
	testToken = natskv.Credentials{Token: "s3cret"}
	testUser  = natskv.Credentials{User: "app", Password: `pä55 "word"`}
)

func TestAuthentication(t *testing.T) {
	token, user := nats.Token(testToken.Token), nats.UserInfo(testUser.User, testUser.Password)
	for name, start := range protectedServers {
		t.Run(name, func(t *testing.T) {
			for _, row := range []struct {
				required natskv.Credentials
				valid    nats.Option
				invalid  []nats.Option
			}{
				{testToken, token, []nats.Option{nil, user, nats.Token("s3cre"), nats.Token("s3cret "), nats.UserInfo("", "s3cret")}},
				{testUser, user, []nats.Option{
					nil, token, nats.Token(testUser.Password), nats.UserInfo("app", ""), nats.UserInfo("other", testUser.Password),
					nats.UserInfo("ap", "p"+testUser.Password),
				}},
			} {
				address := start(t, row.required)
				for i, invalid := range row.invalid {
					_, err := nats.Connect(address, invalid, nats.Timeout(time.Minute))
					require.ErrorIs(t, err, nats.ErrAuthorization, i)
				}
				nc := dial(t)(nats.Connect(address, row.valid, nats.Timeout(time.Minute)))
				require.True(t, nc.AuthRequired())
				b, err := jetStream(t, nc).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
				require.NoError(t, err)
				putValue(t, b, "k")
			}
		})
	}
}

// The test is skipped if the client cannot be installed.
func TestAuthenticationFromJavaScript(t *testing.T) {
	testsize.SkipUnlessFull(t)
	t.Parallel()
	dir, err := os.MkdirTemp("", "client")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // an installation that timed out may still write there
	program := javaScript(t, dir, "auth.js")
	for name, start := range protectedServers {
		for _, c := range []natskv.Credentials{testToken, testUser} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			out, err := exec.CommandContext(ctx, program[0], program[1], start(t, c), c.Token, c.User, c.Password).CombinedOutput()
			cancel()
			require.NoError(t, err, "%s: %s", name, out)
		}
	}
}
