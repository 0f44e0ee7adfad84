package share

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/outer/inside"
)

const (
	// socketName is the socket in a shared directory. Every release ignores files whose names begin
	// with a dot, and omits them from backups.
	socketName = ".share.sock"

	greetingPrefix  = "revkv share "
	version         = "1"
	maxGreeting     = 256
	greetingTimeout = 10 * time.Second
)

// ErrNotShared means that the holder of a directory's lock does not listen in the directory.
var ErrNotShared = errors.New("the directory is not shared")

// listening has the databases that have a listener, as its keys.
var listening sync.Map

// Listen creates the socket in the directory of a database. Only those who may write the directory
// can connect. Closing the listener removes the socket.
func Listen(db *kv.DB) (net.Listener, error) {
	dir, err := inside.KV.SharedDirectory(db)
	if err != nil {
		return nil, err
	}
	if _, exists := listening.LoadOrStore(db, nil); exists {
		return nil, fmt.Errorf("%w: %s is shared already", fs.ErrExist, dir)
	}
	l, err := listenIn(dir)
	if err != nil {
		listening.Delete(db)
		return nil, err
	}
	l.db = db
	return l, nil
}

func listenIn(dir string) (*listener, error) {
	token, err := lockToken(dir)
	if err != nil {
		return nil, err
	}
	l := &listener{path: filepath.Join(dir, socketName), greeting: greetingPrefix + version + " " + token + "\n"}
	if err := os.Remove(l.path); err != nil && !errors.Is(err, fs.ErrNotExist) { // left by a crash
		return nil, err
	}
	err = withAddress(dir, func(address string) (err error) {
		l.Listener, err = listenForWriters(dir, address)
		return err
	})
	if err == nil {
		l.socket, err = os.Lstat(l.path)
	}
	if err != nil {
		if l.Listener != nil {
			_ = l.Listener.Close() // the first error is the cause
		}
		_ = os.Remove(l.path) // it may not exist
		return nil, fmt.Errorf("listen on %s: %w", l.path, err)
	}
	return l, nil
}

// lockToken returns the token in the lock file, which is unique to one opening of one directory.
func lockToken(dir string) (string, error) {
	contents, err := os.ReadFile(filepath.Join(dir, format.MarkerName))
	if err != nil {
		return "", err
	}
	token := format.MarkerToken(contents)
	if token == "" || token == format.NoToken {
		return "", ErrNotShared
	}
	return token, nil
}

// A listener greets the connections that it accepts.
type listener struct {
	net.Listener
	db       *kv.DB
	path     string
	socket   fs.FileInfo
	greeting string
	closing  sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	_, _ = io.WriteString(conn, l.greeting) // the buffer is empty, and a read reports a failure too
	return conn, nil
}

func (l *listener) Close() (err error) {
	l.closing.Do(func() {
		defer listening.Delete(l.db)
		// If the directory was replaced, the name can belong to another holder.
		now, statErr := os.Lstat(l.path)
		isOwn := statErr == nil && os.SameFile(l.socket, now)
		err = l.Listener.Close()
		if isOwn {
			err = errors.Join(err, os.Remove(l.path))
		}
	})
	return err
}

// Dial connects to the holder of a directory's lock. It sends nothing.
//
// If the socket is missing, stale, or not that of the holder, the error matches [ErrNotShared]. A
// socket counts as the holder's if its owner may write the directory, and its greeting has the token
// of the lock.
func Dial(ctx context.Context, dir string) (net.Conn, error) {
	socket, err := os.Lstat(filepath.Join(dir, socketName))
	if err != nil || socket.Mode().Type()&fs.ModeSocket == 0 || !belongsToWriter(dir, socket) {
		return nil, ErrNotShared
	}
	ctx, cancel := context.WithTimeout(ctx, greetingTimeout)
	defer cancel()
	var conn net.Conn
	err = withAddress(dir, func(address string) (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", address)
		return err
	})
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("connect to %s: %w", socketName, fs.ErrPermission)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrNotShared, err)
	}
	if err := checkGreeting(ctx, dir, conn); err != nil {
		_ = conn.Close() // nothing was sent
		return nil, err
	}
	return conn, nil
}

// checkGreeting reads the first line of a connection, and no more.
func checkGreeting(ctx context.Context, dir string, conn net.Conn) error {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	line, err := bufio.NewReader(byteWise{io.LimitReader(conn, maxGreeting)}).ReadString('\n')
	if !stop() {
		return fmt.Errorf("no response on %s", socketName)
	}
	rest, isGreeting := strings.CutPrefix(line, greetingPrefix)
	words := strings.Fields(rest)
	if err != nil || !isGreeting || len(words) < 2 {
		return ErrNotShared
	}
	token, err := lockToken(dir)
	switch {
	case err != nil:
		return err
	case words[1] != token:
		return ErrNotShared
	case words[0] != version:
		return fmt.Errorf("the protocol has version %q, and this program supports version %s", words[0], version)
	}
	return nil
}

// byteWise keeps a buffered reader from reading ahead.
type byteWise struct{ io.Reader }

func (r byteWise) Read(p []byte) (int, error) { return r.Reader.Read(p[:min(len(p), 1)]) }
