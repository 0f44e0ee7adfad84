package bench

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// bytesRead returns how many bytes the process has read from disks, including read-ahead.
func bytesRead() (int64, error) {
	counters, err := os.ReadFile("/proc/self/io")
	if err != nil {
		return 0, errors.Join(errors.ErrUnsupported, err)
	}
	for line := range strings.Lines(string(counters)) {
		if number, ok := strings.CutPrefix(line, "read_bytes:"); ok {
			return strconv.ParseInt(strings.TrimSpace(number), 10, 64)
		}
	}
	return 0, fmt.Errorf("/proc/self/io has no read_bytes: %w", errors.ErrUnsupported)
}

// dropPages evicts the clean pages of the files below dir from the page cache.
func dropPages(dir string) error {
	if err := dropMappedPages(dir); err != nil {
		return err
	}
	return walkFiles(dir, func(path string, _ fs.DirEntry) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	})
}

// dropMappedPages evicts the pages that the process has mapped, which fadvise skips. Unlike
// MADV_DONTNEED, MADV_PAGEOUT destroys nothing if an address has been reused in the meantime.
func dropMappedPages(dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	dir, err = filepath.Abs(dir)
	if err != nil {
		return err
	}
	mappings, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return errors.Join(errors.ErrUnsupported, err)
	}
	for line := range strings.Lines(string(mappings)) {
		if !strings.Contains(line, " "+dir+"/") {
			continue
		}
		var start, end uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err != nil {
			return fmt.Errorf("parse mapping %q: %w", line, err)
		}
		_, _, errno := unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_PAGEOUT)
		switch errno {
		case 0, unix.ENOMEM: // the engine may have unmapped the file
		case unix.EINVAL:
			return fmt.Errorf("MADV_PAGEOUT needs Linux 5.4: %w", errors.ErrUnsupported)
		default:
			return os.NewSyscallError("madvise", errno)
		}
	}
	return nil
}
