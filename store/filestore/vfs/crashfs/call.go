package crashfs

import (
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"strconv"
	"syscall"
)

// ErrPowerCut is the error of all calls after the power cut of StopAt.
var ErrPowerCut = errors.New("crashfs: the power is cut")

// A Kind is the method of a call.
type Kind string

// The methods of a vfs.FS, a vfs.Dir and a vfs.File, and the Close of a lock.
const (
	List      Kind = "List"
	MakeDir   Kind = "MakeDir"
	Open      Kind = "Open"
	OpenWrite Kind = "OpenWrite"
	Create    Kind = "Create"
	Rename    Kind = "Rename"
	Remove    Kind = "Remove"
	OpenDir   Kind = "OpenDir"
	SyncDir   Kind = "SyncDir"
	Lock      Kind = "Lock"
	Unlock    Kind = "Unlock"

	ReadAt   Kind = "ReadAt"
	WriteAt  Kind = "WriteAt"
	Size     Kind = "Size"
	Truncate Kind = "Truncate"
	Sync     Kind = "Sync"
	Close    Kind = "Close"
)

// Changes reports whether calls of this kind can change contents, names or their durability. Other
// calls leave all images the same.
func (k Kind) Changes() bool {
	switch k {
	case MakeDir, Create, Rename, Remove, SyncDir, Lock, WriteAt, Truncate, Sync:
		return true
	}
	return false
}

// A Call is one call of a method of an FS or of its files.
type Call struct {
	N    int // number of the call, from 1 in the order in which calls begin
	Kind Kind
	Name string // file or directory; for an open file, the name it was opened with
	To   string // new name, for Rename
}

// String returns the call as one line, such as "7: Rename db/tmp db/names".
func (c Call) String() string {
	s := strconv.Itoa(c.N) + ": " + string(c.Kind) + " " + c.Name
	if c.To != "" {
		s += " " + c.To
	}
	return s
}

// controls are the faults and limits that a test has set.
type controls struct {
	calls  int // number of the last call
	before func(Call)

	stopAt  int // number of the call that cuts the power, or 0
	stopped bool

	faults      map[int]fault // by the number of the call
	lasting     fault         // for all changes from call lastingFrom on, unless its err is nil
	lastingFrom int
	rng         *rand.Rand // for failed Syncs; may be nil

	capacity    int64 // negative for no limit
	quota       Quota
	changeNeeds int64 // free bytes that an overwrite or a Truncate needs; see SetCopyOnWrite
	renameNeeds int64 // free bytes that a Rename needs
}

// A fault makes a call fail.
type fault struct {
	err   error
	bytes int // how much a WriteAt writes before it fails
}

// call counts a call and runs do with the file system locked, unless the power is cut. The argument
// of do is the fault that a test has set for the call, or nil.
func (d *FS) call(c Call, do func(*fault) error) error {
	before := d.begin(&c)
	if before != nil {
		before(c)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopAt > 0 && c.N >= d.stopAt {
		d.stopped = true
	}
	err := ErrPowerCut
	if !d.stopped {
		err = do(d.fault(c))
	}
	switch {
	case err == nil || err == io.EOF:
		return err
	case c.To != "":
		return &os.LinkError{Op: string(c.Kind), Old: c.Name, New: c.To, Err: err}
	}
	return &fs.PathError{Op: string(c.Kind), Path: c.Name, Err: err}
}

// callOrFail is call for methods that have no effect when they fail.
func (d *FS) callOrFail(c Call, do func() error) error {
	return d.call(c, func(fault *fault) error {
		if fault != nil {
			return fault.err
		}
		return do()
	})
}

// begin numbers a call and returns the function that Before has set.
func (d *FS) begin(c *Call) func(Call) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls++
	c.N = d.calls
	if d.stopped {
		return nil
	}
	return d.before
}

// fault returns the fault of a call, or nil.
func (d *FS) fault(c Call) *fault {
	if f, ok := d.faults[c.N]; ok {
		return &f
	}
	if d.lasting.err != nil && c.N >= d.lastingFrom {
		if c.Kind.Changes() || c.Kind == OpenWrite && errors.Is(d.lasting.err, syscall.EROFS) {
			return &d.lasting
		}
	}
	return nil
}

// Calls returns the number of calls so far, including failed ones. The next call is number
// Calls()+1.
func (d *FS) Calls() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.calls
}

// Before makes each call run f first, until the power is cut. A nil f removes the hook.
//
// f can use the file system: take images, or call Fail or StopAt to decide what happens to the
// call. Its own calls are counted, and run f too. Other goroutines continue during f, so it can run
// several times at once.
func (d *FS) Before(f func(Call)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.before = f
}

// StopAt cuts the power at call n. This call and all that run after it do nothing and return
// ErrPowerCut. Images can still be taken. StopAt(0) cancels a future power cut, not a past one.
func (d *FS) StopAt(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopAt = n
}

// Fail makes call n fail with err, such as syscall.EIO. Like on real systems, Close and Unlock
// still close the file, and a failed Sync drops pending writes; see SetRand. Other calls have no
// effect. A nil err removes the fault.
func (d *FS) Fail(n int, err error) { d.FailShort(n, 0, err) }

// FailShort is like Fail, but a WriteAt writes up to the given number of bytes before it fails.
func (d *FS) FailShort(n, bytes int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		delete(d.faults, n)
		return
	}
	if d.faults == nil {
		d.faults = map[int]fault{}
	}
	d.faults[n] = fault{err: err, bytes: bytes}
}

// FailFrom makes all changes from call n on fail with err, like a disk that has become read-only.
// With syscall.EROFS, OpenWrite fails too. A nil err removes the fault.
func (d *FS) FailFrom(n int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lasting = fault{err: err}
	d.lastingFrom = n
}

// SetRand sets the source of randomness for failed Syncs. Each pending write is then kept, lost or
// torn, as in Mix. Without a source all are lost.
//
// Either way, calls still see the lost bytes, and no later Sync of the file makes these 4096-byte
// blocks durable, even if they are written again. Only a new file is safe. Linux behaves like this:
// it marks pages as clean although writing them has failed, and ext4 may never use what is written
// to their blocks later.
//
// rng must not be used elsewhere during calls.
func (d *FS) SetRand(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rng = rng
}

// SetCapacity limits the total length of all files. A WriteAt beyond it writes the bytes that fit
// and returns syscall.ENOSPC. A Truncate beyond it does nothing and returns the same error.
// Existing bytes stay. A negative capacity removes the limit, except that a file is never longer
// than 64 GiB.
//
// Removing a file frees space only if the rest is below the capacity. So to fill the disk, pass the
// total size of [FS.Files]: with 0, a database cannot use its reserve to delete keys. Overwriting
// needs no space without [FS.SetCopyOnWrite], so writes to preallocated files still succeed.
func (d *FS) SetCapacity(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity = bytes
}

// A Quota limits the size and the number of files.
type Quota struct {
	Bytes int64 // total length of all files
	Files int   // number of files and directories, without the root
}

// SetQuota sets a quota. Calls that exceed a limit fail like those that exceed the capacity, but
// with syscall.EDQUOT. Existing files stay. A limit of 0 means none.
func (d *FS) SetQuota(q Quota) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.quota = q
}

// SetCopyOnWrite makes the file system write changed blocks to free space, like btrfs. A Truncate
// and a WriteAt over existing bytes then need change free bytes, and a Rename needs rename free
// bytes. Otherwise they fail with syscall.ENOSPC and have no effect.
func (d *FS) SetCopyOnWrite(change, rename int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changeNeeds = change
	d.renameNeeds = rename
}
