package power

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const (
	diskSize   = 320 << 20 // XFS needs 300 MiB
	blockSize  = 4096
	sectorSize = 512
)

// An image is the contents of a disk, by block number. A missing block is zeros. Blocks are never
// changed in place, so images can share them.
type image map[int64]*[blockSize]byte

var zeros [blockSize]byte

func (m image) read(p []byte, offset int64) {
	for len(p) > 0 {
		block := m[offset/blockSize]
		if block == nil {
			block = &zeros
		}
		n := copy(p, block[offset%blockSize:])
		p, offset = p[n:], offset+int64(n)
	}
}

func (m image) write(p []byte, offset int64) {
	for len(p) > 0 {
		block := new([blockSize]byte)
		m.read(block[:], offset-offset%blockSize)
		n := copy(block[offset%blockSize:], p)
		m[offset/blockSize] = block
		if *block == zeros {
			delete(m, offset/blockSize)
		}
		p, offset = p[n:], offset+int64(n)
	}
}

// save writes the image to a sparse file.
func (m image) save(name string) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	for number, block := range m {
		if _, err := f.WriteAt(block[:], number*blockSize); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	return errors.Join(f.Truncate(diskSize), f.Close())
}

type write struct {
	data   []byte
	offset int64
}

// A flush makes the writes since the previous flush durable.
type flush struct {
	time   time.Time
	writes []write
}

// withSome returns a copy of the image with a random part of some writes. It tears them at multiples
// of atom bytes, or not at all.
func (m image) withSome(writes []write, atom int, rng *rand.Rand) image {
	m = maps.Clone(m)
	share := pick(rng, 0, 0.5, 0.5, 0.9, 1)
	step := pick(rng, atom, diskSize)
	for _, w := range writes {
		for i := 0; i < len(w.data); i += step {
			if rng.Float64() < share {
				m.write(w.data[i:min(i+step, len(w.data))], w.offset+int64(i))
			}
		}
	}
	return m
}

func pick[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

// A disk is a FUSE file that logs its writes and flushes. It backs a loop device, which turns each
// flush into an fsync.
type disk struct {
	fs.Inode
	file string

	mu      sync.Mutex // guards the fields below
	image   image
	log     []flush
	pending []write // since the last flush
}

func newDisk(t *testing.T) *disk {
	dir := t.TempDir()
	d := &disk{file: filepath.Join(dir, diskName()), image: image{}}
	root := new(fs.Inode)
	server, err := fs.Mount(dir, root, &fs.Options{
		DirectMountStrict: true,
		OnAdd: func(ctx context.Context) {
			root.AddChild(diskName(), root.NewPersistentInode(ctx, d, fs.StableAttr{}), false)
		},
	})
	if err != nil {
		t.Skip("cannot mount with FUSE: ", err)
	}
	t.Cleanup(func() { require.NoError(t, server.Unmount()) })

	// go-fuse lets children inherit /dev/fuse. If the test were killed, a child that waits for the
	// disk would keep the connection open, and could never exit.
	if err := unix.CloseRange(uint(syscall.Stderr)+1, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC); err != nil {
		t.Skip("needs Linux 5.11: ", err)
	}
	return d
}

// swap replaces the contents of the disk with a copy of m. It returns the old contents and their log.
func (d *disk) swap(m image) (image, []flush) {
	d.mu.Lock()
	defer d.mu.Unlock()
	old, log := d.image, d.log
	d.image, d.log, d.pending = maps.Clone(m), nil, nil
	return old, log
}

func (d *disk) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, diskSize
	return fs.OK
}

func (d *disk) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, fs.OK // the page cache would hide the order of the writes
}

func (d *disk) Read(_ context.Context, _ fs.FileHandle, p []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p = p[:max(0, min(int64(len(p)), diskSize-offset))]
	d.image.read(p, offset)
	return fuse.ReadResultData(p), fs.OK
}

func (d *disk) Write(_ context.Context, _ fs.FileHandle, p []byte, offset int64) (uint32, syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.image.write(p, offset)
	d.pending = append(d.pending, write{bytes.Clone(p), offset})
	return uint32(len(p)), fs.OK
}

func (d *disk) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.pending) > 0 {
		d.log = append(d.log, flush{time.Now(), d.pending})
		d.pending = nil
	}
	return fs.OK
}
