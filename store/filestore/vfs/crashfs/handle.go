package crashfs

import (
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/revkv/kv/store/filestore/vfs"
)

// A handle is an open file.
type handle struct {
	d        *FS
	name     string
	writable bool
	node     *node
	closed   bool // guarded by d.mu
}

var _ vfs.File = (*handle)(nil)

// openFile opens the file that find returns. It is writable unless the call is Open.
func (d *FS) openFile(c Call, find func(name string) (*node, error)) (vfs.File, error) {
	c.Name = strings.Clone(c.Name)
	h := &handle{d: d, name: c.Name, writable: c.Kind != Open}
	err := d.callOrFail(c, func() (err error) {
		h.node, err = find(c.Name)
		if err != nil {
			return err
		}
		d.open[h] = c.Name
		return nil
	})
	if err != nil {
		return nil, err
	}
	return h, nil
}

// call is FS.call for an open file.
func (h *handle) call(k Kind, do func(*fault) error) error {
	return h.d.call(Call{Kind: k, Name: h.name}, func(fault *fault) error {
		if h.closed {
			return os.ErrClosed
		}
		return do(fault)
	})
}

// callOrFail is FS.callOrFail for an open file.
func (h *handle) callOrFail(k Kind, do func() error) error {
	return h.call(k, func(fault *fault) error {
		if fault != nil {
			return fault.err
		}
		return do()
	})
}

// ReadAt implements vfs.File.
func (h *handle) ReadAt(p []byte, off int64) (n int, err error) {
	err = h.callOrFail(ReadAt, func() error {
		if off < 0 {
			return syscall.EINVAL
		}
		n = h.node.visible.readAt(p, off)
		if n < len(p) {
			return io.EOF
		}
		return nil
	})
	return n, err
}

// WriteAt implements vfs.File. Like os.File, it returns 0 with an error, even if it has stored a part.
func (h *handle) WriteAt(p []byte, off int64) (int, error) {
	err := h.call(WriteAt, func(fault *fault) error {
		switch {
		case !h.writable:
			return syscall.EBADF
		case off < 0:
			return syscall.EINVAL
		}
		limit, err := h.limit(p, off)
		if fault != nil {
			limit = min(limit, fault.bytes)
			err = fault.err
		}
		if limit > 0 {
			h.node.apply(change{data: append([]byte(nil), p[:limit]...), at: off})
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// limit returns how many bytes of a write fit, and an error if that is not all.
func (h *handle) limit(p []byte, off int64) (int, error) {
	size := h.node.visible.size
	free, errFull := h.d.freeSpace()
	if off < size && free < h.d.changeNeeds {
		return 0, errFull
	}
	fits := max(min(size+free, maxSize)-off, 0)
	if int64(len(p)) <= fits {
		return len(p), nil
	}
	return int(fits), errFull
}

// Truncate implements vfs.File.
func (h *handle) Truncate(size int64) error {
	return h.callOrFail(Truncate, func() error {
		free, errFull := h.d.freeSpace()
		switch {
		case !h.writable || size < 0:
			return syscall.EINVAL
		case size > min(h.node.visible.size+free, maxSize):
			return errFull
		case size != h.node.visible.size && free < h.d.changeNeeds:
			return errFull
		}
		h.node.apply(change{at: size})
		return nil
	})
}

// Size implements vfs.File.
func (h *handle) Size() (size int64, err error) {
	err = h.callOrFail(Size, func() error {
		size = h.node.visible.size
		return nil
	})
	return size, err
}

// Sync implements vfs.File.
func (h *handle) Sync() error {
	return h.call(Sync, func(fault *fault) error {
		if fault != nil {
			h.node.failSync(h.d.rng)
			return fault.err
		}
		h.node.sync()
		return nil
	})
}

// Close implements vfs.File.
func (h *handle) Close() error {
	return h.call(Close, func(fault *fault) error {
		h.closed = true
		delete(h.d.open, h)
		if fault != nil {
			return fault.err
		}
		return nil
	})
}
