//go:build unix

package share

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/revkv/kv/internal/disk/format"
)

// Connecting to a socket requires permission to write it. So the socket gets the owner of the lock
// file, and its group if that may write the directory.

// writers are the users other than root who may write a directory.
type writers struct {
	owner, group int
	hasGroup     bool // the group may write
}

func writersOf(dir string) (writers, error) {
	const groupReadWrite, groupWriteSearch = 0o060, 0o030
	lock, err := os.Lstat(filepath.Join(dir, format.MarkerName))
	if err != nil {
		return writers{}, err
	}
	parent, err := os.Stat(dir)
	if err != nil {
		return writers{}, err
	}
	var w writers
	w.owner, w.group = ownership(lock)
	_, parentGroup := ownership(parent)
	w.hasGroup = lock.Mode()&groupReadWrite == groupReadWrite &&
		parent.Mode()&groupWriteSearch == groupWriteSearch && parentGroup == w.group
	return w, nil
}

func ownership(info fs.FileInfo) (owner, group int) {
	stat := info.Sys().(*syscall.Stat_t)
	return int(stat.Uid), int(stat.Gid)
}

// belongsToWriter reports whether a file was created by a user who may write the database in dir.
// Others can create files there too, for example if dir has the mode of /tmp.
func belongsToWriter(dir string, file fs.FileInfo) bool {
	w, err := writersOf(dir)
	if err != nil {
		return false
	}
	owner, group := ownership(file)
	return owner == 0 || owner == w.owner || w.hasGroup && group == w.group
}

// listenForWriters creates the socket in dir, which has the given address. Unlike net.Listen, it
// sets the permissions before the socket accepts connections.
func listenForWriters(dir, address string) (net.Listener, error) {
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, err
	}
	socket := os.NewFile(uintptr(fd), socketName)
	defer socket.Close() // the listener has a duplicate
	if err := syscall.Bind(fd, &syscall.SockaddrUnix{Name: address}); err != nil {
		return nil, err
	}
	if err := restrictToWriters(dir); err != nil {
		return nil, err
	}
	if err := syscall.Listen(fd, syscall.SOMAXCONN); err != nil {
		return nil, err
	}
	return net.FileListener(socket)
}

// restrictToWriters sets the owner, the group and the mode of the socket.
func restrictToWriters(dir string) error {
	const ownerOnly, ownerAndGroup = 0o600, 0o660
	w, err := writersOf(dir)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir) // a link in place of the socket cannot lead to other files
	if err != nil {
		return err
	}
	defer root.Close()
	socket, err := root.Lstat(socketName)
	if err != nil {
		return err
	}
	// A seccomp filter can kill the process even for a chown that changes nothing.
	owner, group := ownership(socket)
	if owner != w.owner {
		_ = root.Lchown(socketName, w.owner, -1) // only root may do this
	}
	var groupErr error
	if group != w.group {
		groupErr = root.Lchown(socketName, -1, w.group)
	}
	mode := fs.FileMode(ownerOnly)
	if w.hasGroup && groupErr == nil {
		mode = ownerAndGroup
	}
	if err := root.Chmod(socketName, mode); err != nil {
		return err
	}
	socket, err = root.Lstat(socketName)
	if err != nil {
		return err
	}
	if socket.Mode().Perm() != mode {
		return fmt.Errorf("%w: the file system ignores permissions", errors.ErrUnsupported)
	}
	return nil
}
