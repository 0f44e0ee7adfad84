package filestore

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A claim is the right of one Open to write to a directory: the lock of the marker, and a token in
// its text. No other Open has the same token. Process numbers repeat: in containers, every program
// can be process 1.
//
// The lock keeps other processes out as long as the marker is the same file. If the files of an open
// directory are removed, another process can initialize it again. Then the text differs, and the
// older claim is lost.
type claim struct {
	fsys     vfs.FS
	dir      string
	lock     io.Closer
	token    string
	text     []byte       // of the marker
	held     atomic.Int32 // number of logs that hold descriptors
	clean    bool         // the last opening ended with a complete Close, or there was none
	progress *progress    // for readers in other processes
}

// process begins the tokens of this process, and openings is the number of them. claims has the
// tokens of open claims.
var (
	process  = rand.Text()[:format.TokenLen-openingLen]
	openings atomic.Uint32
	claims   sync.Map
)

const openingLen = 6

func newClaim(fsys vfs.FS, dir string, lock io.Closer) *claim {
	token := process + fmt.Sprintf("%0*d", openingLen, openings.Add(1)%1e6)
	return &claim{fsys: fsys, dir: dir, lock: lock, token: token, text: format.OpenMarker(os.Getpid(), token)}
}

// begin writes the token to the marker.
func (c *claim) begin(r *reserve) error {
	last, err := c.marker()
	if c.clean = format.MarkerToken(last) == format.NoToken; err == nil && !c.clean {
		err = settle(c.fsys, c.dir)
	}
	if err == nil { // on some file systems, writing over a file needs space
		err = r.use(func() error { return c.write(c.text) })
	}
	if err == nil {
		c.progress = openProgress(c.fsys, c.dir, true)
		claims.Store(c.token, nil)
	}
	return err
}

// marker returns the text that the marker has now.
func (c *claim) marker() ([]byte, error) { return readFile(c.fsys, markerPath(c.dir), maxMarker) }

// check returns an error that matches store.ErrDirectoryLost and store.ErrFailed if the marker is
// another file: then two processes would write to the same files. It needs one system call. A marker
// that is missing is no error: others cannot open a directory with buckets and without a marker.
func (c *claim) check() error {
	l, ok := c.lock.(vfs.HeldLock)
	if !ok {
		return nil
	}
	if held, err := l.Held(); held || err != nil {
		return nil
	}
	if err := c.checkText(); err != nil {
		return err
	}
	if _, err := c.marker(); err == nil {
		return failed(fmt.Errorf("%w: now there is a copy of %s", store.ErrDirectoryLost, c.dir))
	}
	return nil
}

// checkText is like check, but compares the text of the marker. It also finds a second process where
// locks have no effect, as on some network file systems. A log without a claim belongs to a copy that
// nobody else can open yet.
func (c *claim) checkText() error {
	if c == nil {
		return nil
	}
	text, err := c.marker()
	if err != nil || bytes.HasPrefix(text, c.text) {
		return nil
	}
	return failed(fmt.Errorf("%w: %w", store.ErrDirectoryLost, lockedError(c.dir, text)))
}

// write writes to the existing marker. Only the token and the process number change, which matter while the
// system runs. So it does no harm if the write is torn or lost, except after a crash: another power cut would bring the
// earlier token back, and live readers on other machines would miss the recovery.
func (c *claim) write(text []byte) error {
	return withFile(c.fsys.OpenWrite, markerPath(c.dir), func(f vfs.File) error {
		_, err := f.WriteAt(text, 0)
		if err == nil && !c.clean {
			err = f.Sync()
		}
		return err
	})
}

// end tells the next opening that everything is durable. That matters only while the system runs:
// after a power cut, everything that can be read is durable.
func (c *claim) end() error { return c.write(format.Marker(0)) }

// Close releases the directory.
func (c *claim) Close() error {
	claims.Delete(c.token)
	c.progress.close()
	return c.lock.Close()
}

// lockedError returns the error for a directory whose marker another claim has written.
func lockedError(dir string, text []byte) *store.LockedError {
	e := &store.LockedError{Dir: dir, PID: format.MarkerProcess(text)}
	token := format.MarkerToken(text)
	_, open := claims.Load(token)
	switch {
	case e.PID != os.Getpid() || open:
	case strings.HasPrefix(token, process):
		e.PID = 0 // closed since; whatever has the lock now has not written its number
	default:
		e.Elsewhere = true
	}
	return e
}

// A claimedFS checks the claim before it changes names in the directory. Otherwise a process that
// has lost its directory could remove or replace files of the one that owns it now.
type claimedFS struct {
	vfs.FS
	claim *claim
}

// MakeDir implements vfs.FS.
func (f claimedFS) MakeDir(dir string) error {
	if err := f.claim.check(); err != nil {
		return err
	}
	return missing(f.FS.MakeDir(dir))
}

// Create implements vfs.FS.
func (f claimedFS) Create(name string) (vfs.File, error) {
	if err := f.claim.check(); err != nil {
		return nil, err
	}
	file, err := f.FS.Create(name)
	return file, missing(err)
}

// missing adds the cause to the error of creating a file in a directory that does not exist. Nothing was
// written, so writing continues if the directory comes back.
func missing(err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w: %w", store.ErrDirectoryLost, err)
}

// Rename implements vfs.FS.
func (f claimedFS) Rename(from, to string) error {
	if err := f.claim.check(); err != nil {
		return err
	}
	return f.FS.Rename(from, to)
}

// Remove implements vfs.FS.
func (f claimedFS) Remove(name string) error {
	if err := f.claim.check(); err != nil {
		return err
	}
	return f.FS.Remove(name)
}
