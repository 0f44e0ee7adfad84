package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store"
)

func (a *app) serve(c *command) {
	c.Use = "serve"
	c.Short = "Let NATS clients use the buckets"
	c.Long = `Accept connections of NATS clients, such as the "nats" command line, until the
command is interrupted. They use the buckets like those of a server. In the
meantime no other process can write to the directory.

There is no authentication and no encryption. Every program on this computer can
read, change and delete all buckets. Other computers cannot connect.

A write is answered when it is on the disk. With --sync 100ms that happens in
the background, and a power cut can take the last writes.`
	c.Example = "  kv serve\n  nats kv ls --server 127.0.0.1:4222"
	address := c.Flags().String("listen", "127.0.0.1:4222", "the `address`, which must be a loopback address")
	policy := kv.SyncAlways()
	c.Flags().Func("sync", "`when` writes reach the disk: always (default), a time such as 100ms, or never", parsed(&policy, parseSync))
	c.run = func([]string) error {
		l, err := listen(*address)
		if err != nil {
			return err
		}
		defer l.Close()
		return a.withDB(creating, func(db *kv.DB) error { return a.serveDB(db, l) }, policy)
	}
}

func (a *app) serveDB(db *kv.DB, l net.Listener) error {
	s := natskv.NewServer(db)
	defer s.Close()
	var log sync.Mutex
	s.OnCut(func(client string, reason error) {
		log.Lock()
		defer log.Unlock()
		a.ui.Remarkf("%s  disconnected %s: %v", time.Now().Format(time.DateTime), client, reason)
	})
	defer context.AfterFunc(a.ctx, func() { l.Close() })()
	info := serverInfo{pid: os.Getpid(), address: l.Addr().String(), auth: authNone}
	_ = info.write(a.where()) // it only improves a message
	defer os.Remove(filepath.Join(a.where(), servedFile))
	a.ui.Remarkf("Listening on nats://%s", l.Addr())
	a.ui.Remarkf("WARNING: no authentication, every program on this computer can read and change all buckets in %s", a.where())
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
