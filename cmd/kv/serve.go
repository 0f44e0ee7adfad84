package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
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
	served := filepath.Join(a.where(), servedFile)
	if os.WriteFile(served, fmt.Appendf(nil, "%d %s", os.Getpid(), l.Addr()), 0o644) == nil { // it only helps a message
		defer os.Remove(served)
	}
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

// servedFile has the process number and the address of a server for the buckets in a directory. Its name begins with a
// dot, so the library ignores it.
const servedFile = ".served"

// servedAt returns the address of the server that has a directory open, given the error of its lock, or "".
func servedAt(err error) string {
	e, ok := errors.AsType[*store.LockedError](err)
	if !ok {
		return ""
	}
	text, _ := os.ReadFile(filepath.Join(e.Dir, servedFile)) // empty if there is none
	pid, address, _ := strings.Cut(string(text), " ")
	if pid != strconv.Itoa(e.PID) { // that one was killed
		return ""
	}
	return address
}
