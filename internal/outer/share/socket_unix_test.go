//go:build unix

package share

import (
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func open(t *testing.T, dir string, opts ...kv.OpenOption) *kv.DB {
	t.Helper()
	db, err := kv.Open(dir, append(opts, kv.SyncNever())...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// listen accepts and closes connections in the directory of db.
func listen(t *testing.T, db *kv.DB) net.Listener {
	t.Helper()
	l, err := Listen(db)
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	return l
}

// impostor listens in dir, and greets one client. It returns what that client has sent.
func impostor(t *testing.T, dir, greeting string) (l net.Listener, received <-chan []byte) {
	t.Helper()
	require.NoError(t, withAddress(dir, func(address string) (err error) {
		l, err = listenForWriters(dir, address)
		return err
	}))
	t.Cleanup(func() { _ = l.Close() })
	result := make(chan []byte, 1)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, greeting)
		data, _ := io.ReadAll(conn)
		result <- data
	}()
	return l, result
}

func requireShared(t *testing.T, dir string) {
	t.Helper()
	conn, err := Dial(t.Context(), dir)
	require.NoError(t, err)
	require.NoError(t, conn.Close())
}

func requireNotShared(t *testing.T, dir string) {
	t.Helper()
	_, err := Dial(t.Context(), dir)
	require.ErrorIs(t, err, ErrNotShared)
}

func TestLongPath(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 50), strings.Repeat("path", 50))
	l := listen(t, open(t, dir))
	requireShared(t, dir)
	var link string
	require.NoError(t, withLink(dir, func(address string) error {
		link = filepath.Dir(address)
		conn, err := net.Dial("unix", address)
		if err != nil {
			return err
		}
		return conn.Close()
	}))
	require.NoDirExists(t, filepath.Dir(link))
	require.NoError(t, l.Close())
	require.NoFileExists(t, filepath.Join(dir, socketName))
}

func TestModeOfTheSocket(t *testing.T) {
	for _, c := range []struct{ dir, lock, want fs.FileMode }{
		{0o700, 0o600, 0o600},
		{0o750, 0o640, 0o600},
		{0o750, 0o660, 0o600},
		{0o770, 0o640, 0o600},
		{0o770, 0o660, 0o660},
		{0o777, 0o666, 0o660},
	} {
		dir := t.TempDir()
		db := open(t, dir)
		require.NoError(t, os.Chmod(dir, c.dir))
		require.NoError(t, os.Chmod(filepath.Join(dir, "REVKV"), c.lock))
		listen(t, db)
		socket, err := os.Lstat(filepath.Join(dir, socketName))
		require.NoError(t, err)
		require.Equal(t, c.want, socket.Mode().Perm(), "%+v", c)
	}
}

func TestStaleSocket(t *testing.T) {
	dir := t.TempDir()
	db := open(t, dir)
	l, _ := impostor(t, dir, "")
	require.NoError(t, l.Close())
	require.FileExists(t, filepath.Join(dir, socketName))
	requireNotShared(t, dir)
	listen(t, db)
	requireShared(t, dir)
}

func TestSocketOfAnotherDirectory(t *testing.T) {
	for name, link := range map[string]func(string, string) error{"symbolic link": os.Symlink, "moved": os.Rename} {
		t.Run(name, func(t *testing.T) {
			dir, other := t.TempDir(), t.TempDir()
			open(t, dir)
			listen(t, open(t, other))
			require.NoError(t, link(filepath.Join(other, socketName), filepath.Join(dir, socketName)))
			requireNotShared(t, dir)
		})
	}
}

func TestImpostorReceivesNothing(t *testing.T) {
	for _, greeting := range []string{
		"INFO {}\r\n", "revkv share 1\n", "revkv share 1 AAAAAAAAAA000001\n", strings.Repeat("x", 2*maxGreeting),
	} {
		dir := t.TempDir()
		open(t, dir)
		_, received := impostor(t, dir, greeting)
		requireNotShared(t, dir)
		require.Empty(t, <-received)
	}
}

// A user who can read the lock file knows the token.
func TestSocketOfAReader(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can act as other users")
	}
	const reader = 3456
	dir := t.TempDir()
	listen(t, open(t, dir))
	requireShared(t, dir)
	require.NoError(t, os.Lchown(filepath.Join(dir, socketName), reader, -1))
	requireNotShared(t, dir)
}

func TestNewerVersion(t *testing.T) {
	dir := t.TempDir()
	open(t, dir)
	token, err := lockToken(dir)
	require.NoError(t, err)
	_, received := impostor(t, dir, "revkv share 2 "+token+" more\n")
	_, err = Dial(t.Context(), dir)
	require.ErrorContains(t, err, `version "2"`)
	require.Empty(t, <-received)
}
