package cli

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/internal/outer/onserver"
)

// Environment variables that stand for flags. They keep secrets out of the list of processes. The
// variables of the nats tool are not read, because they may be meant for another server.
const (
	EnvServer   = "KV_SERVER"
	EnvUser     = "KV_USER"
	EnvPassword = "KV_PASSWORD"
	EnvToken    = "KV_TOKEN"
)

// A connectionFlag is a flag of the nats tool with a string value.
type connectionFlag struct {
	name  string
	value *string
	usage string
}

func (env *Env) connectionFlags() []connectionFlag {
	c := &env.Connection
	return []connectionFlag{
		{"context", &c.Context, "connect with the nats context of this `name`"},
		{"creds", &c.Creds, "a `file` with user credentials"},
		{"user", &c.User, "the user `name`, or " + EnvUser},
		{"password", &c.Password, "the `password`, or " + EnvPassword},
		{"token", &c.Token, "the `token`, or " + EnvToken},
		{"nkey", &c.NKey, "a `file` with the seed of an nkey"},
		{"jwt", &c.JWT, "the `JWT` of a user, or a file with it"},
		{"seed", &c.Seed, "the `seed` for --jwt, or a file with it"},
		{"tlsca", &c.TLSCA, "a `file` with trusted certificate authorities"},
		{"tlscert", &c.TLSCert, "a `file` with the client certificate"},
		{"tlskey", &c.TLSKey, "a `file` with the key of the client certificate"},
		{"js-domain", &c.Domain, "the JetStream `domain`"},
		{"js-api-prefix", &c.APIPrefix, "the subject `prefix` of an imported JetStream API"},
		{"inbox-prefix", &c.InboxPrefix, "the subject `prefix` of responses"},
		{"socks-proxy", &c.SocksProxy, "the `URL` of a SOCKS5 proxy"},
		{"connection-name", &c.Name, "the `name` under which the server lists the connection"},
	}
}

// addConnectionFlags adds the flags that select a server, with the names of the nats tool.
func (env *Env) addConnectionFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	flags.FuncP("server", "s", "the `address` of a server, or "+EnvServer, Parsed(&env.server, NotEmpty))
	for _, f := range env.connectionFlags() {
		if f.name == "creds" { // the only one that accepts an empty value
			flags.StringVar(f.value, f.name, "", f.usage)
			continue
		}
		flags.Func(f.name, f.usage, Parsed(f.value, NotEmpty))
	}
	flags.BoolVar(&env.Connection.TLSFirst, "tlsfirst", false, "start with the TLS handshake")
	flags.Func("timeout", "the `time` to wait for each response of a server (default 5s)",
		Parsed(&env.Connection.Timeout, ParseTTL))
	flags.Bool("no-context", false, "")
	_ = flags.MarkHidden("no-context") // it asks for the default
	root.SetGlobalNormalizationFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(flagAliases[name], name))
	})
	root.MarkFlagsMutuallyExclusive("dir", "server")
	root.MarkFlagsMutuallyExclusive("dir", "context")
	root.MarkFlagsMutuallyExclusive("context", "no-context")
	root.MarkFlagsMutuallyExclusive("creds", "nkey", "jwt")
}

// flagAliases are other spellings that the nats tool accepts.
var flagAliases = map[string]string{"domain": "js-domain", "tls-first": "tlsfirst"}

// givenConnectionFlags returns the connection flags of the command line other than --server, each
// followed by its value.
func (env *Env) givenConnectionFlags() [][]string {
	var given [][]string
	for _, f := range env.connectionFlags() {
		if *f.value != "" {
			given = append(given, []string{"--" + f.name, *f.value})
		}
	}
	if env.Connection.TLSFirst {
		given = append(given, []string{"--tlsfirst"})
	}
	return given
}

// rejectConnectionFlags fails if a command that uses a directory has flags for a server. Ignoring
// them would apply the command to other buckets than the user means.
func (env *Env) rejectConnectionFlags() error {
	if env.traits.IsServer { // it checks its own
		return nil
	}
	for _, flag := range env.givenConnectionFlags() {
		if name := flag[0]; name != "--creds" { // scripts pass it whether or not KV_SERVER is set
			return failure.Usagef("%s needs a server: add --server or --context", name)
		}
	}
	return nil
}

// serverAddress returns the value of --server or KV_SERVER, or "" if neither applies.
func (env *Env) serverAddress() string {
	if env.server != "" || env.DirFlag != "" || env.Connection.Context != "" || env.traits.IsServer {
		return env.server
	}
	return os.Getenv(EnvServer)
}

// OnServer reports whether the command uses a server, and not a directory.
func (env *Env) OnServer() bool { return env.serverAddress() != "" || env.Connection.Context != "" }

// Dial connects to the server.
func (env *Env) Dial() (*backend.Server, error) {
	options, err := env.connectOptions()
	if err != nil {
		return nil, err
	}
	server, err := backend.Connect(options)
	// The variables may be meant for another server, so a context that works takes precedence.
	if fallback, ok := withEnvCredentials(options); ok && errors.Is(err, nats.ErrAuthorization) {
		server, err = backend.Connect(fallback)
	}
	if err == nil {
		env.noteIgnoredAddress(options, server)
		server.Keys = env.Keys
		server.HasOwnStatus = env.Stamp.Given[onserver.StatusHeader] != nil
		server.OnDoubt = func(bucket string) {
			env.UI.Remarkf("Note: keys can be missing, because bucket %s is a mirror whose subjects may not all be distinct keys. Its origin has them all.", bucket)
		}
		return server, nil
	}
	err = fmt.Errorf("cannot connect to %s: %w", env.Where(), err)
	if advice := connectAdvice(options, err); advice != "" {
		return nil, failure.Hint(err, "%s", advice)
	}
	return nil, err
}

// noteIgnoredAddress says once that a context has overridden KV_SERVER, unlike in the nats tool.
func (env *Env) noteIgnoredAddress(o backend.ConnectOptions, server *backend.Server) {
	if env.notedAddress || o.URL != "" || o.DefaultURL == "" || server.HasAddress(o.DefaultURL) {
		return
	}
	env.notedAddress = true
	env.UI.Remarkf("Note: the address of the context overrides %s; --server overrides both", EnvServer)
}

// connectOptions combines the flags and the environment, and checks the result.
func (env *Env) connectOptions() (backend.ConnectOptions, error) {
	o := env.Connection
	o.URL = env.serverAddress()
	o.DefaultURL = os.Getenv(EnvServer)
	o.Follow = env.traits.StaysConnected
	if err := backend.CheckAddress(o.URL); err != nil {
		return o, err
	}
	if strings.HasPrefix(strings.TrimSpace(o.Context), "{") { // other errors would quote its credentials
		return o, failure.Usagef("--context takes the name of a context or of its file, and not its content")
	}
	if strings.HasSuffix(o.Context, ".json") && paths.Exists(o.Context) {
		path, err := filepath.Abs(o.Context)
		if err != nil {
			return o, err
		}
		o.Context = path
	}

	inAddress := hasUserInfo(o.URL)
	if inAddress && o.User+o.Password+o.Token+o.NKey != "" { // the client would ignore the flags
		return o, failure.Usagef("the address contains credentials, and so do the flags: remove one of them")
	}
	if !inAddress && o.Creds+o.NKey+o.JWT == "" && (o.Context == "" || o.User != "") {
		if err := CredentialsFromEnv(&o); err != nil {
			return o, err
		}
	}
	userAsToken(&o)
	if o.Context != "" { // which may have the other half of a pair
		return o, nil
	}
	switch {
	case o.User == "" && o.Password != "":
		return o, failure.Usagef("a password needs --user or %s", EnvUser)
	case o.JWT == "" && o.Seed != "":
		return o, failure.Usagef("--seed needs --jwt; for a file with an nkey seed, use --nkey")
	case (o.TLSCert == "") != (o.TLSKey == ""):
		return o, failure.Usagef("--tlscert and --tlskey must be used together")
	}
	return o, nil
}

// userAsToken takes a user without a password for a token, as the nats tool does.
func userAsToken(o *backend.ConnectOptions) {
	if o.User != "" && o.Password == "" {
		o.Token = o.User
		o.User = ""
	}
}

// withEnvCredentials replaces the credentials of a context with those of the environment. It
// reports false if there are none, or if flags take precedence.
func withEnvCredentials(o backend.ConnectOptions) (backend.ConnectOptions, bool) {
	if o.Context == "" || o.HasIdentity() || hasUserInfo(o.URL) {
		return o, false
	}
	changed := o
	if err := CredentialsFromEnv(&changed); err != nil {
		return o, false
	}
	userAsToken(&changed)
	return changed, changed != o
}

// CredentialsFromEnv completes the user, password and token of o. Flags take precedence.
func CredentialsFromEnv(o *backend.ConnectOptions) error {
	if o.User == "" && o.Token == "" {
		o.User = os.Getenv(EnvUser)
		o.Token = os.Getenv(EnvToken)
	}
	if o.Token == "" {
		o.Password = cmp.Or(o.Password, os.Getenv(EnvPassword))
	} else if o.User != "" || o.Password != "" {
		return failure.Usagef("use either a token or a user with a password, in flags and in %s, %s and %s",
			EnvToken, EnvUser, EnvPassword)
	}
	return nil
}

// connectAdvice returns what to do about a failure to connect, or "".
func connectAdvice(o backend.ConnectOptions, err error) string {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	network, isNetwork := errors.AsType[*net.OpError](err)
	wantsTLS := o.TLSFirst || o.TLSCA != "" || o.TLSCert != "" || strings.Contains(o.URL, "tls://")
	closed := failure.IsAny(err, io.EOF, syscall.ECONNRESET, syscall.EPIPE)
	switch {
	case failure.IsAny(err, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired):
		return "The server does not accept these credentials any more."
	case errors.Is(err, nats.ErrAuthorization) && hasCredentials(o):
		return "The server rejected the credentials."
	case errors.Is(err, nats.ErrAuthorization):
		return fmt.Sprintf("The server requires credentials: --token or %s, --user with --password or %s,\n"+
			"--nkey, --creds, or --context. The NATS_* variables are not read.", EnvToken, EnvPassword)
	case errors.Is(err, nats.ErrSecureConnWanted):
		return "The server does not offer TLS."
	case untrusted:
		return "The TLS certificate of the server cannot be verified. It must be valid for this host name,\n" +
			"and --tlsca names its certificate authority."
	case notTLS:
		return "The server does not start with a TLS handshake. Try without --tlsfirst."
	case errors.Is(err, nats.ErrTLS), isNetwork && network.Op == "remote error", closed && wantsTLS:
		return "The TLS handshake failed. The server may require a client certificate that it trusts:\n" +
			"--tlscert and --tlskey."
	case isNetwork && network.Op == "read" && network.Timeout():
		return "The server accepted the connection but sent nothing. If it expects the TLS handshake first,\n" +
			"add --tlsfirst."
	case (closed || errors.Is(err, nats.ErrNoServers)) && !wantsTLS && o.Context == "":
		return `"kv serve" starts a server for the buckets in a directory.`
	}
	return ""
}

func hasCredentials(o backend.ConnectOptions) bool {
	return o.HasIdentity() || o.Context != "" || hasUserInfo(o.URL)
}

// hasUserInfo reports whether the address of a server contains a password or a token.
func hasUserInfo(url string) bool { return strings.Contains(url, "@") }
