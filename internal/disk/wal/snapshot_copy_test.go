package wal

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A readHookFS passes the result of each read from a new file to a function.
type readHookFS struct {
	vfs.FS
	hook func(read []byte, off int64) error
}

type readHookFile struct {
	vfs.File
	fsys *readHookFS
}

func (h *readHookFS) Create(name string) (vfs.File, error) {
	f, err := h.FS.Create(name)
	return readHookFile{f, h}, err
}

func (f readHookFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if f.fsys.hook != nil {
		if err := f.fsys.hook(p[:n], off); err != nil {
			return 0, err
		}
	}
	return n, err
}

// withEncryptedFiles runs a test for each segment of a log with short and long frames.
func withEncryptedFiles(t *testing.T, test func(t *testing.T, disk *readHookFS, f *SnapshotFile, want []byte)) {
	synctest.Test(t, func(t *testing.T) {
		disk := &readHookFS{FS: newTestDisk(t)}
		fsys, err := crypt.Dir(disk, testRoot, crypt.NewKeys(make([]byte, crypt.KeyLen)), crypt.Writing)
		require.NoError(t, err)
		require.NoError(t, crypt.Own(fsys, true))
		env := newTestEnv(fsys, syncNever)
		env.SegmentSize = 8 << 20
		l := createLog(t, env)
		for revision := uint64(1); revision <= 900; revision++ {
			n := 1000
			if revision%400 == 0 {
				n = 300 << 10
			}
			require.NoError(t, commit(l, paddedRecord(revision, n)))
		}
		s := l.Snapshot()
		defer s.Release()
		require.Greater(t, len(s.Files), 1, "sealed segments and the active one")
		require.True(t, slices.ContainsFunc(s.Files, func(f SnapshotFile) bool { return f.end > 512<<10 }), "several reads")
		for _, f := range s.Files {
			want, err := io.ReadAll(f.Contents())
			require.NoError(t, err)
			test(t, disk, &f, want)
			disk.hook = nil
		}
	})
}

func TestCopyOfAnEncryptedFileDecryptsItsFramesOnce(t *testing.T) {
	withEncryptedFiles(t, func(t *testing.T, disk *readHookFS, f *SnapshotFile, want []byte) {
		var total int64
		disk.hook = func(read []byte, _ int64) error {
			total += int64(len(read))
			return nil
		}
		var got bytes.Buffer
		require.NoError(t, f.CopyTo(&got))
		require.True(t, bytes.Equal(want, got.Bytes()))
		require.LessOrEqual(t, total, f.end+2*(f.size-f.end))
	})
}

func TestCopyOfAnEncryptedFileWritesOnlyVerifiedBytes(t *testing.T) {
	errUnreadable := errors.New("unreadable")
	withEncryptedFiles(t, func(t *testing.T, disk *readHookFS, f *SnapshotFile, want []byte) {
		for at := f.size - 1; at >= 0; at -= f.size / 23 {
			for _, cause := range []error{store.ErrCorrupt, errUnreadable} {
				disk.hook = func(read []byte, off int64) error {
					i := at + crypt.LogHeaderLen - off
					switch {
					case i < 0 || i >= int64(len(read)):
					case cause == errUnreadable:
						return cause
					default:
						read[i] ^= 1
					}
					return nil
				}
				var got bytes.Buffer
				require.ErrorIs(t, f.CopyTo(&got), cause, "byte %d", at)
				require.True(t, bytes.HasPrefix(want[:at], got.Bytes()), "byte %d", at)
			}
		}
	})
}

func TestCopyOfAnEncryptedFileReportsAFailedWrite(t *testing.T) {
	withEncryptedFiles(t, func(t *testing.T, _ *readHookFS, f *SnapshotFile, _ []byte) {
		r, w := io.Pipe()
		require.NoError(t, r.Close())
		err := f.CopyTo(w)
		require.ErrorIs(t, err, io.ErrClosedPipe)
		require.ErrorContains(t, err, "back up "+f.Path())
	})
}

func TestRelayReadsOutsideOfItsHeldBytes(t *testing.T) {
	const text = "0123456789"
	var out bytes.Buffer
	r := &relay{file: bytes.NewReader([]byte(text)), frames: new(format.Scanner), w: &out}
	read := func(off int64) string {
		p := make([]byte, 2)
		_, err := r.ReadAt(p, off)
		require.NoError(t, err)
		return string(p)
	}
	require.Equal(t, "01", read(0))
	r.frames.At = 2
	require.Equal(t, "01", read(0))
	require.Equal(t, "78", read(7))
	require.Equal(t, "01", out.String())

	n, err := r.ReadAt(make([]byte, 2), 20)
	require.Zero(t, n)
	require.ErrorIs(t, err, io.EOF)
}

func TestRelayReportsAFileThatHasShrunk(t *testing.T) {
	r := &relay{file: bytes.NewReader(make([]byte, 9)), frames: new(format.Scanner), w: io.Discard}
	require.ErrorIs(t, r.finish(10), io.ErrUnexpectedEOF)
}

func TestFileThatHasShrunkToTheEndOfAFrameIsNotVerified(t *testing.T) {
	withEncryptedFiles(t, func(t *testing.T, _ *readHookFS, f *SnapshotFile, _ []byte) {
		frames := &format.Scanner{Reader: &format.Reader{File: f.seg.file, Size: f.end}, Salt: f.seg.Salt}
		f.end++
		require.ErrorIs(t, f.verify(frames), io.ErrUnexpectedEOF)
	})
}
