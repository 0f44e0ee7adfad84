package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// ErrMoved means that others have removed, renamed, replaced or truncated an open file: its name no
// longer leads to it, or it is shorter than the written bytes.
var ErrMoved = errors.New("vfs: the open file was removed, renamed, replaced or truncated")

// ErrUnopened means that a call has done nothing, because the file could not be opened again after
// Park. The system may lack descriptors for a moment.
var ErrUnopened = errors.New("vfs: cannot open the file again")

// A movedError is an ErrMoved with its details.
type movedError struct{ details string }

func (e *movedError) Error() string        { return e.details }
func (e *movedError) Is(target error) bool { return target == ErrMoved }

// missing returns the error for a file whose name is gone.
func (f *osFile) missing() error { return &movedError{f.name + " is missing"} }

// A Parker is a writable File that can do without a descriptor, and can look for its name. The files
// that OS creates are Parkers. They are optional.
type Parker interface {
	File
	// Check returns an error that matches ErrMoved if the file would not be found again. It needs one
	// system call.
	Check() error
	// Park closes the descriptor of a mapped file, unless a call is using it. The next call that needs
	// one opens the file by its name, or returns ErrMoved or ErrUnopened. Without a mapping, Park does
	// nothing, unless the process has mapped thousands of others.
	Park() error
	// Hold opens the file if it is parked. Then it has a descriptor until Release.
	Hold() error
	Release()
}

// Check implements Parker.
func (f *osFile) Check() (err error) {
	for range 3 { // the file may be truncated meanwhile
		want := f.length.Load()
		same, size, lookErr := lookFor(f.info, f.name)
		if errors.Is(lookErr, fs.ErrNotExist) {
			return f.missing()
		}
		if lookErr != nil {
			return lookErr
		}
		if err = f.compare(same, size, want); err == nil {
			break
		}
	}
	return err
}

// lstat reports whether a name belongs to a file, and its size. If info is nil, any file will do.
func lstat(info fs.FileInfo, name string) (same bool, size int64, err error) {
	now, err := os.Lstat(name)
	if err != nil {
		return false, 0, err
	}
	return info == nil || os.SameFile(info, now), now.Size(), nil
}

// compare returns an error unless a file is the same as this one, and has at least want bytes.
func (f *osFile) compare(same bool, size, want int64) error {
	if !same {
		return &movedError{f.name + " is another file"}
	}
	if size < want {
		return &movedError{fmt.Sprintf("%s has %d bytes instead of %d", f.name, size, want)}
	}
	return nil
}

// Park implements Parker.
func (f *osFile) Park() error {
	if !f.spares() || !f.using.TryLock() {
		return nil
	}
	defer f.using.Unlock()
	if f.held.Load() > 0 {
		return nil
	}
	return f.park()
}

// Hold implements Parker.
func (f *osFile) Hold() error {
	return f.use(func(*os.File) error {
		f.held.Add(1)
		return nil
	})
}

// Release implements Parker.
func (f *osFile) Release() { f.held.Add(-1) }

// park closes the descriptor. f.using is held.
func (f *osFile) park() error {
	if f.parked {
		return nil
	}
	f.parked = true
	return f.File.Close()
}

// use calls do with a descriptor, which it opens if the file is parked.
func (f *osFile) use(do func(*os.File) error) error {
	for {
		f.using.RLock()
		if !f.parked {
			defer f.using.RUnlock()
			return do(f.File)
		}
		f.using.RUnlock()
		if err := f.unpark(); err != nil {
			return err
		}
	}
}

// unpark opens the file by its name.
func (f *osFile) unpark() error {
	f.using.Lock()
	defer f.using.Unlock()
	if !f.parked {
		return nil
	}
	again, err := openAbove(f.name, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return f.missing()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnopened, err)
	}
	info, err := again.Stat()
	if err == nil {
		err = f.compare(f.info == nil || os.SameFile(f.info, info), info.Size(), f.length.Load())
	}
	if err != nil {
		return errors.Join(err, again.Close())
	}
	f.File, f.parked = again, false
	return nil
}
