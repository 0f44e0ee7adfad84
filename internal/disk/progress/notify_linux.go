package progress

import (
	"os"
	"syscall"
)

// openEvents returns an inotify instance. It is non-blocking, so a waiting goroutine needs no
// thread.
func openEvents() (*os.File, error) {
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "inotify"), nil
}

// addWatch subscribes to the writes to a file, which must exist.
func addWatch(events *os.File, name string) error {
	conn, err := events.SyscallConn()
	if err != nil {
		return err
	}
	var watchErr error
	err = conn.Control(func(fd uintptr) {
		_, watchErr = syscall.InotifyAddWatch(int(fd), name, syscall.IN_MODIFY)
	})
	if err != nil {
		return err
	}
	return watchErr
}
