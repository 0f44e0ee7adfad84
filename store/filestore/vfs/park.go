package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// ErrMoved means that an open file was removed, renamed, replaced or truncated externally: its name
// does not refer to it, or it is shorter than the written bytes.
var ErrMoved = errors.New("vfs: the open file was removed, renamed, replaced or truncated")

// ErrUnopened means that a call had no effect, because the file could not be reopened after Park.
// The usual cause is a temporary lack of descriptors.
var ErrUnopened = errors.New("vfs: cannot reopen the file")

// A movedError is an ErrMoved with its details.
type movedError struct{ details string }

func (e *movedError) Error() string        { return e.details }
func (e *movedError) Is(target error) bool { return target == ErrMoved }

// missingError returns the error for a file whose name is gone.
func (f *osFile) missingError() error { return &movedError{f.name + " is missing"} }

// A Parker is a writable File that can close its descriptor while it is idle, and can check that
// its name still refers to it. The files of OS are Parkers. The interface is optional.
type Parker interface {
	File
	// Check returns an error that matches ErrMoved if the file is not at its path, or is too short.
	// It usually takes one system call.
	Check() error
	// Park closes the descriptor of a mapped file, unless a call is using it. The next call that
	// needs a descriptor reopens the file by its name, or returns ErrMoved or ErrUnopened. Without
	// a mapping, Park does nothing, unless the process has reached its limit of mappings.
	Park() error
	// Hold reopens the file if it is parked, and keeps its descriptor open until Release. Until
	// then, the files of OS write with system calls, which is faster if a sync follows.
	Hold() error
	// Release undoes one successful Hold.
	Release()
}

// Check implements Parker.
func (f *osFile) Check() (err error) {
	// A concurrent Truncate can shorten the file between the two reads below, and a write can change
	// its identity.
	const attempts = 3
	for range attempts {
		want := f.length.Load()
		same, size, statErr := statIdentity(*f.info.Load(), f.name)
		if errors.Is(statErr, fs.ErrNotExist) {
			return f.missingError()
		}
		if statErr != nil {
			return statErr
		}
		err = f.compare(same, size, want)
		if err == nil {
			return nil
		}
		f.fdMu.RLock()
		_ = f.identify() // a parked file keeps its identity
		f.fdMu.RUnlock()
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
	if !f.needsNoDescriptor() {
		return nil
	}
	if !f.fdMu.TryLock() {
		return nil
	}
	defer f.fdMu.Unlock()
	if f.parked || f.holds.Load() > 0 {
		return nil
	}
	_ = f.identify() // otherwise the earlier identity has to do
	return f.park()
}

// Hold implements Parker.
func (f *osFile) Hold() error {
	return f.withDescriptor(func(*os.File) error {
		f.holds.Add(1)
		return nil
	})
}

// Release implements Parker.
func (f *osFile) Release() { f.holds.Add(-1) }

// park closes the descriptor. f.fdMu is held.
func (f *osFile) park() error {
	if f.parked {
		return nil
	}
	f.parked = true
	return f.File.Close()
}

// withDescriptor calls do with a descriptor, which it opens if the file is parked.
func (f *osFile) withDescriptor(do func(*os.File) error) error {
	for {
		f.fdMu.RLock()
		if !f.parked {
			defer f.fdMu.RUnlock()
			return do(f.File)
		}
		f.fdMu.RUnlock()
		if err := f.unpark(); err != nil {
			return err
		}
	}
}

// unpark opens the file by its name.
func (f *osFile) unpark() error {
	f.fdMu.Lock()
	defer f.fdMu.Unlock()
	if !f.parked {
		return nil
	}
	reopened, err := openAboveStderr(f.name, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return f.missingError()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnopened, err)
	}
	info, err := reopened.Stat()
	if err == nil {
		err = f.compare(os.SameFile(*f.info.Load(), info), info.Size(), f.length.Load())
	}
	if err != nil {
		return errors.Join(err, reopened.Close())
	}
	f.File = reopened
	f.parked = false
	return nil
}
