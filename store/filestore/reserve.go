package filestore

import (
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/revkv/kv/store/filestore/vfs"
)

// reserveName is the name of the file that keeps the reserve. Hidden files are never part of a
// directory of buckets, also for earlier versions of this package.
const reserveName = ".reserve"

// spareName is the name of an empty file. A disk can also have too many files, and compaction needs two for
// a moment: a segment and a manifest.
const spareName = reserveName + ".file"

// minReserve is the least size of the file.
const minReserve = 32 << 10

// diskSegments is how many segments a disk has space for, at least. Compaction needs space for the
// copy of one.
const diskSegments = 64

// A reserve is a file that occupies space for the work that frees more: expiry, deletion, compaction
// and recovery. Without it, a full disk would stay full for ever. Work that finds the disk full
// removes the file and tries again. Values are written only after the file is complete again.
//
// The methods of a nil reserve do nothing.
type reserve struct {
	fsys  vfs.FS
	name  string
	disk  vfs.Sizer // or nil
	least int64     // size of the file, if there is one
	names int64     // space for changing names

	segment atomic.Int64 // maximum size of a segment on this disk

	full atomic.Bool // the file is incomplete, because the disk was full

	mu    sync.Mutex
	want  int64 // bytes
	most  int64 // size of the largest segment
	size  int64 // of the file
	spare bool  // the empty file exists
	total int64 // bytes of all buckets

	users  int // of the space that was released
	unused sync.Cond
}

// newReserve returns the reserve of a directory before its buckets are loaded.
func newReserve(fsys vfs.FS, dir string, opts *Options) *reserve {
	r := &reserve{fsys: fsys, name: filepath.Join(dir, reserveName), least: min(minReserve, opts.SegmentSize)}
	r.unused.L = &r.mu
	r.disk, _ = opts.FS.(vfs.Sizer)
	if n, ok := opts.FS.(vfs.Namer); ok {
		r.names = n.NameSpace(dir)
	}
	r.segment.Store(opts.SegmentSize)
	r.size, _ = fileSize(fsys, r.name)
	_, r.spare = fileSize(fsys, r.spareName())
	r.grow(0, 0)
	return r
}

func (r *reserve) spareName() string { return filepath.Join(filepath.Dir(r.name), spareName) }

// grow tells the reserve by how many bytes the files of a bucket have grown, and how large a segment
// can be. The reserve is what compaction needs to copy one, and up to as much for markers.
func (r *reserve) grow(bytes, segment int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.total += bytes
	r.most = max(r.most, segment)
	step := max(r.least/2, 1)
	r.want = r.least + (r.most+min(r.total/32, r.most)+r.names+step-1)/step*step
	if r.disk == nil {
		return
	}
	if free, err := r.disk.Free(filepath.Dir(r.name)); err == nil {
		r.segment.Store(max((free+r.size+r.total)/diskSegments, minReserve))
		if !r.full.Load() { // leave half of the space to others
			r.want = min(r.want, max(r.size, r.least, (free+r.size)/2))
		}
	}
}

// isFull reports whether the disk was full, and the file is not complete again.
func (r *reserve) isFull() bool { return r != nil && r.full.Load() }

// wait waits for work that uses the space of the file. If complete is set, it completes the file
// then, and returns an error if there is no space.
func (r *reserve) wait(complete bool) error {
	if !r.isFull() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.users > 0 {
		r.unused.Wait()
	}
	if !complete {
		return nil
	}
	return r.complete()
}

// fill completes the file if its space is not in use, and if there is space.
func (r *reserve) fill() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.users == 0 {
		_ = r.complete() // the next write of a value tries again
	}
}

// complete completes the file. Any other error than that of a full disk means that there can be no
// reserve here, and is ignored. r.mu is held.
func (r *reserve) complete() error {
	err := r.extend(r.want)
	if err == nil && !r.spare {
		var f vfs.File
		if f, err = r.fsys.Create(r.spareName()); err == nil {
			r.spare = true
			_ = f.Close() // a failed close loses no data
		}
	}
	if !isFull(err) {
		err = nil
	}
	r.full.Store(err != nil)
	return err
}

// extend writes the missing bytes of a file of this size, or removes those that are not wanted any more.
// The bytes are random, because some file systems compress others. r.mu is held.
func (r *reserve) extend(size int64) error {
	if r.size > 4*size {
		_ = r.cut(size) // the next call tries again
	}
	if r.size >= size {
		return nil
	}
	open := r.fsys.OpenWrite
	if r.size == 0 {
		open = r.fsys.Create
	}
	random, buf := rand.NewChaCha8([32]byte{byte(r.size >> 15)}), make([]byte, 1<<16)
	return withFile(open, r.name, func(f vfs.File) (err error) {
		for n := 0; err == nil && r.size < size; r.size += int64(n) {
			_, _ = random.Read(buf)
			n, err = f.WriteAt(buf[:min(int64(len(buf)), size-r.size)], r.size)
		}
		return err
	})
}

// lend frees some space for markers, and reports whether it has. It leaves what compaction needs: space
// for the copy of a segment, or only for a manifest if last is set.
func (r *reserve) lend(last bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last && r.removeSpare() {
		return true
	}
	some := r.least / 2
	kept := some
	if !last {
		kept += r.most
	}
	return r.size > kept && r.release(max(r.size-some, kept))
}

// release shortens the file. If that needs space, it writes a new one. r.mu is held.
func (r *reserve) release(size int64) bool {
	if size == 0 && r.removeSpare() && r.size == 0 {
		return true
	}
	if r.size == 0 {
		return false
	}
	if size == 0 || r.cut(size) != nil {
		if r.fsys.Remove(r.name) != nil {
			return false
		}
		r.size = 0
		_ = r.extend(size) // without it, markers could take all space
	}
	r.full.Store(true)
	return true
}

// removeSpare removes the empty file, and reports whether it has. r.mu is held.
func (r *reserve) removeSpare() bool {
	if !r.spare || r.fsys.Remove(r.spareName()) != nil {
		return false
	}
	r.spare = false
	r.full.Store(true)
	return true
}

// cut shortens the file. r.mu is held.
func (r *reserve) cut(size int64) error {
	return withFile(r.fsys.OpenWrite, r.name, func(f vfs.File) (err error) {
		if err = f.Truncate(size); err == nil {
			r.size = size
		}
		return err
	})
}

// use runs work that frees space. If the disk is full, the work runs again with the space of the
// reserve, so it must leave nothing behind when it fails.
func (r *reserve) use(work func() error) error {
	err := work()
	if r == nil || !isFull(err) {
		return err
	}
	r.mu.Lock()
	released := r.release(0) || r.users > 0
	r.users++
	r.mu.Unlock()
	if released {
		err = work()
	}
	r.mu.Lock()
	r.users--
	r.unused.Broadcast()
	r.mu.Unlock()
	r.fill()
	return err
}
