package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/secret"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store"
)

func (a *app) serve(c *command) {
	c.Use = "serve"
	c.Short = "Let NATS clients use the buckets"
	c.Long = `Accept connections of NATS clients, such as the "nats" command line, until the
command is interrupted. The directory stays locked, so other programs write
through the server. Users who may write the directory can also use kv --dir,
which needs no credentials.

Only this computer can connect, and connections are not encrypted. By default
every local program can read, change and delete all buckets. To require a token,
set KV_TOKEN or --auth. To require a user and a password, set KV_USER and
KV_PASSWORD, or --user and --pass. Prefer the variables: other users can see the
flags in the list of processes. Other kv commands read the same variables.

A write is acknowledged once it is on disk. With --sync 100ms it is synced in
the background, and a power cut can lose the last writes.`
	c.Example = "  kv serve\n  nats kv ls --server 127.0.0.1:4222"
	c.isServer = true
	flags := c.Flags()
	address := flags.String("listen", "127.0.0.1:4222", "the `address`, which must be a loopback address")
	policy := kv.SyncAlways()
	flags.Func("sync", "`when` writes reach the disk: always (default), a time such as 100ms, or never", parsed(&policy, parseSync))
	// These are the names of nats-server. They share their values with the flags of a client, so
	// --token and --password have the same effect.
	flags.Func("auth", "require this `token` from clients", parsed(&a.connection.Token, notEmpty))
	flags.Func("user", "require this user `name` from clients", parsed(&a.connection.User, notEmpty))
	flags.Func("pass", "require this `password` from clients", parsed(&a.connection.Password, notEmpty))
	c.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = f.Name != "dir" && f.Name != "wait" })
		cmd.Root().HelpFunc()(cmd, args)
	})
	c.run = func([]string) error {
		if err := rejectUnenforcedFlags(c); err != nil {
			return err
		}
		credentials, err := a.requiredCredentials()
		if err != nil {
			return err
		}
		l, err := listen(*address)
		if err != nil {
			return err
		}
		defer l.Close()
		dir, err := a.files(creating)
		if err != nil {
			return err
		}
		opening := backend.Opening{Dir: dir, Wait: a.wait, Options: []kv.OpenOption{policy}}
		return opening.WriteAlone(func(db *kv.DB) error { return a.serveDB(db, l, credentials) })
	}
}

// rejectUnenforcedFlags fails if kv serve has a flag of clients that it does not enforce, even an
// empty one. Flags are rejected unless they are listed here.
func rejectUnenforcedFlags(c *command) (err error) {
	enforced := []string{"dir", "wait", "password", "token"}
	explainedLater := []string{"server", "context"} // by app.files
	c.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if err == nil && f.Changed && !slices.Contains(enforced, f.Name) && !slices.Contains(explainedLater, f.Name) {
			err = usagef("kv serve does not support --%s", f.Name)
		}
	})
	return err
}

// requiredCredentials returns what clients must present, or zero for an open server. Every
// incomplete setting is an error, so that a mistake never leaves the server open.
func (a *app) requiredCredentials() (natskv.Credentials, error) {
	o := a.connection
	if err := credentialsFromEnv(&o); err != nil {
		return natskv.Credentials{}, err
	}
	c := natskv.Credentials{Token: o.Token, User: o.User, Password: o.Password}
	if c == (natskv.Credentials{}) {
		for _, name := range []string{envToken, envUser, envPassword} {
			if _, isSet := os.LookupEnv(name); isSet {
				return c, usagef("%s is empty: give it a value, or unset it to serve without authentication", name)
			}
		}
		return c, nil
	}
	if bcryptHash.MatchString(c.Token + c.Password) {
		return c, usagef("bcrypt hashes are not supported: the secret must be plain text")
	}
	if secret.IsReference(c.Token + c.Password) { // the reference itself would become the secret
		return c, usagef("references such as env://NAME are not supported: the secret must be plain text")
	}
	// Check them on a scratch server, before the directory is created.
	scratch := natskv.NewServer(kv.New())
	defer scratch.Close()
	if invalid, ok := errors.AsType[*kv.OptionError](scratch.RequireAuth(c)); ok {
		return c, usagef("the credentials %s\nUse --auth or %s, or else --user or %s with --pass or %s.",
			invalid.Reason, envToken, envUser, envPassword)
	}
	return c, nil
}

// bcryptHash matches a secret that nats-server would treat as a hash.
var bcryptHash = regexp.MustCompile(`^\$2[abxy]\$\d\d\$`)

// serveDB serves a database until the command is interrupted.
func (a *app) serveDB(db *kv.DB, l net.Listener, credentials natskv.Credentials) error {
	s := natskv.NewServer(db)
	defer s.Close()
	info := serverInfo{pid: os.Getpid(), address: l.Addr().String(), auth: authKind(credentials)}
	if info.auth != authNone {
		if err := s.RequireAuth(credentials); err != nil {
			return err
		}
	}
	var logging sync.Mutex
	s.OnCut(func(client string, reason error) {
		logging.Lock()
		defer logging.Unlock()
		a.ui.Remarkf("%s  disconnected %s: %v", ui.Time(time.Now()), client, reason)
	})
	stop := context.AfterFunc(a.ctx, func() { l.Close() })
	defer stop()

	_, shareErr := natskv.Share(db) // until db is closed
	dir := a.where()
	_ = info.write(dir) // it only improves a message
	defer os.Remove(filepath.Join(dir, servedFile))

	a.ui.Remarkf("Listening on nats://%s", l.Addr())
	if info.auth == authNone {
		a.ui.Remarkf("WARNING: no authentication, every program on this computer can read and change all buckets in %s", dir)
	} else {
		a.ui.Remarkf("Clients need the %s to use the buckets in %s", info.auth, dir)
	}
	if shareErr != nil {
		a.ui.Remarkf("Note: other kv commands can write only with --server: %v", shareErr)
	}
	if err := s.Serve(l); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// parseSync returns the option that --sync stands for.
func parseSync(text string) (kv.OpenOption, error) {
	switch interval, err := time.ParseDuration(text); {
	case text == "always":
		return kv.SyncAlways(), nil
	case text == "never":
		return kv.SyncNever(), nil
	case err == nil && interval > 0:
		return kv.SyncEvery(interval), nil
	}
	return nil, errors.New("it can be always, never, or a time such as 100ms")
}

// servedFile tells other commands how to reach the "kv serve" that has locked a directory. It
// contains the process ID, the address and the kind of authentication, separated by spaces. The
// library ignores files whose names start with a dot.
const servedFile = ".served"

// Kinds of authentication, as servedFile names them.
const (
	authNone     = ""
	authToken    = "token"
	authPassword = "password"
)

func authKind(c natskv.Credentials) string {
	switch {
	case c.Token != "":
		return authToken
	case c.User != "":
		return authPassword
	}
	return authNone
}

// serverInfo is the content of servedFile.
type serverInfo struct {
	pid     int
	address string
	auth    string
}

func (s serverInfo) write(dir string) error {
	text := strings.TrimSpace(fmt.Sprintf("%d %s %s", s.pid, s.address, s.auth))
	return os.WriteFile(filepath.Join(dir, servedFile), []byte(text), 0o644)
}

// lockingServer returns the server that holds the lock of a directory, given the error of that
// lock. It reports false if the holder is another program.
func lockingServer(err error) (serverInfo, bool) {
	locked, ok := errors.AsType[*store.LockedError](err)
	if !ok {
		return serverInfo{}, false
	}
	var s serverInfo
	text, _ := os.ReadFile(filepath.Join(locked.Dir, servedFile)) // empty if it is missing
	_, _ = fmt.Sscan(string(text), &s.pid, &s.address, &s.auth)   // the last field is optional
	// A killed server leaves its file behind.
	return s, s.address != "" && s.pid == locked.PID
}

// listen listens on a loopback address. It rejects others, because nothing is encrypted.
func listen(address string) (net.Listener, error) {
	tcp, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, usagef("--listen %s is not an address such as 127.0.0.1:8080", quoted(address))
	}
	if !tcp.IP.IsLoopback() {
		return nil, usagef("--listen %s would let other computers connect: use 127.0.0.1 or [::1]", quoted(address))
	}
	return net.ListenTCP("tcp", tcp)
}
