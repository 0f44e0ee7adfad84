package share

import (
	"fmt"
	"os"
	"path/filepath"
)

// maxAddress is the length of the longest path of a socket that every system accepts.
const maxAddress = 103

// withAddress calls f with a path of the socket in dir that is short enough for an address. The path
// is valid only during the call.
func withAddress(dir string, f func(address string) error) error {
	if address := filepath.Join(dir, socketName); len(address) <= maxAddress {
		return f(address)
	}
	opened, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer opened.Close()
	alias := fmt.Sprint("/proc/self/fd/", opened.Fd())
	if _, err := os.Stat(alias); err != nil {
		return withLink(dir, f)
	}
	return f(filepath.Join(alias, socketName))
}

// withLink is withAddress for systems without /proc. It uses a link in a private temporary directory.
func withLink(dir string, f func(address string) error) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	temporary, err := os.MkdirTemp("", "kv")
	if err != nil {
		return err
	}
	defer os.Remove(temporary)
	link := filepath.Join(temporary, "d")
	if err := os.Symlink(dir, link); err != nil {
		return fmt.Errorf("the path is too long for a socket: %w", err)
	}
	defer os.Remove(link)
	return f(filepath.Join(link, socketName))
}
