package crypt

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

func TestKeystreamIsCTRAtEveryOffset(t *testing.T) {
	k := keystream{randomKey().block(nil, forFile)}
	want := make([]byte, 3*shortLen)
	cipher.NewCTR(k.block, make([]byte, aes.BlockSize)).XORKeyStream(want, want)
	for off := range 3 * aes.BlockSize {
		for n := range shortLen + 2*aes.BlockSize {
			got := make([]byte, n)
			k.xor(got, int64(off))
			if !bytes.Equal(want[off:off+n], got) {
				t.Fatalf("%d bytes at offset %d differ", n, off)
			}
		}
	}
}

func TestShortAndLongReadsAgreeInLargeFiles(t *testing.T) {
	k := keystream{randomKey().block(nil, forFile)}
	const off = 1<<36 - 20 // the counter passes 32 bits
	short, long := make([]byte, 100), make([]byte, 2*shortLen)
	k.xor(short, off)
	k.xor(long, off)
	require.Equal(t, long[:len(short)], short)
}

func BenchmarkXOR(b *testing.B) {
	k := keystream{randomKey().block(nil, forFile)}
	for _, n := range []int{64, 176, shortLen - aes.BlockSize} {
		p := make([]byte, n)
		b.Run(fmt.Sprintf("bytes=%d/blocks", n), func(b *testing.B) {
			for b.Loop() {
				k.xor(p, 1000)
			}
		})
		b.Run(fmt.Sprintf("bytes=%d/stream", n), func(b *testing.B) {
			for b.Loop() {
				k.at(1000).XORKeyStream(p, p)
			}
		})
	}
}

// newDir returns the file system of a new encrypted directory, and its path.
func newDir(t *testing.T, keys Keys) (vfs.FS, string) {
	root := t.TempDir()
	fsys, err := Dir(vfs.OS{}, root, keys, Writing)
	require.NoError(t, err)
	require.NoError(t, Own(fsys, true))
	return fsys, root
}

func create(t *testing.T, fsys vfs.FS, name string) vfs.File {
	f, err := fsys.Create(name)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.Close()) })
	return f
}

func writeAt(f vfs.File, text string, off int64) error {
	_, err := f.WriteAt([]byte(text), off)
	return err
}

func readAt(t *testing.T, f vfs.File, n int, off int64) string {
	p := make([]byte, n)
	_, err := f.ReadAt(p, off)
	require.NoError(t, err)
	return string(p)
}

func TestUnknownFilesAreEncryptedWithKeysOfTheirOwn(t *testing.T) {
	const text = "the same text in each of these files"
	fsys, root := newDir(t, randomKeys())
	require.NoError(t, fsys.MakeDir(filepath.Join(root, "sub")))
	seen := map[string]bool{text: true}
	for _, name := range []string{"FUTURE", ".future", "sub/future", "sub/REVKV", "sub/.progress"} {
		name = filepath.Join(root, name)
		f := create(t, fsys, name)
		require.NoError(t, writeAt(f, text, 0))
		require.Equal(t, text, readAt(t, f, len(text), 0))
		stored, err := os.ReadFile(name)
		require.NoError(t, err)
		require.False(t, seen[string(stored[HeaderLen(f):])], name)
		seen[string(stored[HeaderLen(f):])] = true

		_, err = fsys.OpenWrite(name)
		require.ErrorIs(t, err, errRewrite)
	}
}

// A failingFile stores half of a write while it fails.
type failingFile struct {
	vfs.File
	fails bool
}

func (f *failingFile) WriteAt(p []byte, off int64) (int, error) {
	if !f.fails {
		return f.File.WriteAt(p, off)
	}
	n, err := f.File.WriteAt(p[:len(p)/2], off)
	return n, errors.Join(err, syscall.ENOSPC)
}

func TestEachByteIsWrittenOnce(t *testing.T) {
	fsys, root := newDir(t, randomKeys())
	f := create(t, fsys, filepath.Join(root, "log"))
	disk := &failingFile{File: f.(*file).File}
	f.(*file).File = disk

	require.NoError(t, writeAt(f, "0123456789", 0))
	require.ErrorIs(t, writeAt(f, "x", 9), errRewrite)
	require.NoError(t, f.Truncate(5))
	require.ErrorIs(t, writeAt(f, "xxxxx", 5), errRewrite, "after Truncate")

	disk.fails = true
	require.ErrorIs(t, writeAt(f, "abcdefghij", 10), syscall.ENOSPC)
	disk.fails = false
	require.ErrorIs(t, writeAt(f, "abcdefghiX", 10), errRewrite, "other bytes after a failed write")
	require.ErrorIs(t, writeAt(f, "abcdefghij", 11), errRewrite, "another offset")
	require.NoError(t, writeAt(f, "abcdefghij", 10))
	require.NoError(t, writeAt(f, "klm", 20))
	require.Equal(t, "abcdefghijklm", readAt(t, f, 13, 10))
}

func TestPreallocatedAndErasedBytesPublishNoKeystream(t *testing.T) {
	fsys, root := newDir(t, randomKeys())
	name := filepath.Join(root, "log")
	f := create(t, fsys, name)
	zeros := string(make([]byte, 100))
	require.NoError(t, writeAt(f, "a failed append", 0))
	require.NoError(t, f.(vfs.Allocator).Allocate(15, 100))
	require.NoError(t, writeAt(f, zeros[:15], 0))
	stored, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, zeros, string(stored[HeaderLen(f):]))
	require.Equal(t, zeros, readAt(t, f, 100, 0))
	require.Equal(t, zeros[:MinBlank], readAt(t, f, MinBlank, 0))

	require.NoError(t, writeAt(f, zeros[:50], 15), "zeros that are data")
	stored, err = os.ReadFile(name)
	require.NoError(t, err)
	require.False(t, isZeros(stored[HeaderLen(f)+15:][:50]))
	require.Equal(t, zeros[:50], readAt(t, f, 50, 15))
}

func TestSpoolIsEncryptedOnlyWithKeys(t *testing.T) {
	for _, keys := range []Keys{nil, randomKeys()} {
		file, err := os.Create(filepath.Join(t.TempDir(), "spool"))
		require.NoError(t, err)
		s := NewSpool(file, keys)
		want := bytes.Repeat([]byte("a secret"), writeLen/4)
		for _, part := range [][]byte{want[:3], want[3:]} {
			_, err = s.Write(part)
			require.NoError(t, err)
		}
		got, err := io.ReadAll(s.Reader())
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got))
		stored, err := os.ReadFile(file.Name())
		require.NoError(t, err)
		require.Equal(t, keys == nil, bytes.Contains(stored, []byte("a secret")))
		require.NoError(t, file.Close())
	}
}

func TestAllowRepeatAppliesToOneWriteOfANewFile(t *testing.T) {
	fsys, root := newDir(t, randomKeys())
	name := filepath.Join(root, "log")
	f := create(t, fsys, name)
	AllowRepeat(f)
	require.NoError(t, writeAt(f, "first", 0))
	require.NoError(t, writeAt(f, "first", 0))
	require.NoError(t, writeAt(f, "second", 5))
	require.ErrorIs(t, writeAt(f, "second", 5), errRewrite)

	opened, err := fsys.Open(name)
	require.NoError(t, err)
	AllowRepeat(opened)
	require.ErrorIs(t, writeAt(opened, "third", 11), errRewrite)
	require.NoError(t, opened.Close())
}

func TestHeaderWithoutAnyLabelIsCorrupt(t *testing.T) {
	fsys, root := newDir(t, randomKeys())
	f := create(t, fsys, filepath.Join(root, "log"))
	require.NoError(t, CheckHeader(f, "log"))
	for _, at := range []int64{labelAt, spareLabelAt} {
		require.NoError(t, writeAt(f.(*file).File, "not a label", at))
		require.ErrorIs(t, CheckHeader(f, "log"), store.ErrCorrupt)
	}
}

func TestHeaderThatIsCutOffIsNoReadError(t *testing.T) {
	fsys, root := newDir(t, randomKeys())
	f := create(t, fsys, filepath.Join(root, "log"))
	for _, size := range []int64{headerLen - 1, labelAt - 1} {
		require.NoError(t, f.(*file).File.Truncate(size))
		err := CheckHeader(f, "log")
		require.ErrorIs(t, err, store.ErrCorrupt)
		require.NotErrorIs(t, err, io.EOF)
	}
}

// A heldFile counts the calls of Hold that no Release has followed.
type heldFile struct {
	vfs.Parker
	holds int
}

func (f *heldFile) Hold() error { f.holds++; return nil }
func (f *heldFile) Release()    { f.holds-- }

func TestHoldAndReleaseReachTheFileBelow(t *testing.T) {
	below := new(heldFile)
	f := &shifted{File: below}
	require.NoError(t, f.Hold())
	require.Equal(t, 1, below.holds)
	f.Release()
	require.Zero(t, below.holds)
}

func TestWriteAfterAFailedLongOneIsReadable(t *testing.T) {
	fsys, root := newDir(t, randomKeys())
	f := create(t, fsys, filepath.Join(root, "log"))
	require.NoError(t, writeAt(f, "first", 0))
	disk := &failingFile{File: f.(*file).File, fails: true}
	f.(*file).File = disk
	require.ErrorIs(t, writeAt(f, string(randomBytes(2*writeLen)), 5), syscall.ENOSPC)
	disk.fails = false
	require.NoError(t, writeAt(f, "later", 5+2*writeLen))
	require.Equal(t, "later", readAt(t, f, 5, 5+2*writeLen))
}

func TestUnreadableLabelIsTheErrorOfEachRead(t *testing.T) {
	d := newKeyedDisk(t)
	fsys, name := dirFS{d.repository(t, d.key).(repositoryFS).ring}, filepath.Join(diskRoot, "log")
	created := create(t, fsys, name)
	require.NoError(t, writeAt(created, "text", 0))
	require.NoError(t, writeAt(created.(*file).File, "not a label", labelAt))
	d.Fail(d.Calls()+3, syscall.EIO) // the read of the spare label
	f, err := fsys.Open(name)
	require.NoError(t, err)
	_, err = f.ReadAt(make([]byte, 4), 0)
	require.ErrorIs(t, err, syscall.EIO)
	require.NoError(t, f.Close())
}

func TestFailedReadOfAHeader(t *testing.T) {
	d := newKeyedDisk(t)
	f := create(t, dirFS{d.repository(t, d.key).(repositoryFS).ring}, filepath.Join(diskRoot, "log"))
	for cause, isCorrupt := range map[error]bool{syscall.EIO: true, syscall.EMFILE: false} {
		d.Fail(d.Calls()+1, cause) // the read of the magic
		err := CheckHeader(f, "log")
		require.ErrorIs(t, err, cause)
		require.Equal(t, isCorrupt, errors.Is(err, store.ErrCorrupt))
	}
}

func TestBackupWithoutAMarkerIsRejectedUnlessItIsEmpty(t *testing.T) {
	root, keys := t.TempDir(), randomKeys()
	_, err := Dir(vfs.OS{}, root, keys, ReadingBackup)
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(root, "1-orders"), 0o700))
	_, err = Dir(vfs.OS{}, root, keys, ReadingBackup)
	require.ErrorIs(t, err, store.ErrEncryptionKey)
}
