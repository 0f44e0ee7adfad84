package journal

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/metrics"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func mustCreate(t *testing.T, fsys vfs.FS, frames ...Frame) *file {
	f, err := createFile(fsys, root, new(metrics.Disk), frames)
	require.NoError(t, err)
	t.Cleanup(f.close)
	return f
}

func mustRead(t *testing.T, fsys vfs.FS) *contents {
	c, err := readFile(fsys, root)
	require.NoError(t, err)
	return c
}

func TestRecordMustNameAPlaceInASegment(t *testing.T) {
	const segment = "1-a/00000001.seg"
	for _, c := range []struct {
		segment string
		offset  int64
		want    error
	}{
		{segment, 1, nil},
		{segment, format.MaxEnd - 1, nil},
		{segment, 0, store.ErrCorrupt},
		{segment, format.MaxEnd, store.ErrCorrupt},
		{"../00000001.seg", 1, store.ErrCorrupt},
		{"1-a/MANIFEST", 1, store.ErrCorrupt},
	} {
		disk := newDisk(t)
		mustCreate(t, disk, Frame{Segment: c.segment, Offset: c.offset, Bytes: []byte{1}})
		require.ErrorIs(t, mustRead(t, disk).corruption, c.want, "%s at %d", c.segment, c.offset)
	}
}

func TestCorruptionOfTheLastCopiedFrameIsNoTornTail(t *testing.T) {
	disk, frame := newDisk(t), frameOf("1-a")
	mustCreate(t, disk, frame)
	stored, err := disk.ReadFile(pathIn(root))
	require.NoError(t, err)
	stored[bytes.Index(stored, frame.Bytes)] ^= 1
	require.NoError(t, disk.WriteFile(pathIn(root), stored))
	require.ErrorIs(t, mustRead(t, disk).corruption, store.ErrCorrupt)
}

func TestIncompleteLastGroupIsATornTail(t *testing.T) {
	disk, frame := newDisk(t), frameOf("1-a")
	f := mustCreate(t, disk)
	start := f.end
	f.add(&frame)
	_, err := f.commit()
	require.NoError(t, err)
	require.NoError(t, f.Truncate(f.end-1))

	c := mustRead(t, disk)
	require.NoError(t, c.corruption)
	require.Empty(t, c.frames)
	require.Equal(t, &TornTail{File: pathIn(root), Offset: start, Bytes: f.end - 1 - start}, c.torn)
}

func TestBucketMayLackItsEndUnlessAFrameFollowsTheCorruption(t *testing.T) {
	buckets := []string{"1-a", "2-b", "3-c"}
	for corrupt, want := range map[string][]bool{
		"":    {false, false, false},
		"1-a": {true, false, false},
		"2-b": {true, true, false},
		"3-c": {true, true, true},
	} {
		disk := newDisk(t)
		mustCreate(t, disk, frameOf(buckets[0]), frameOf(buckets[1]), frameOf(buckets[2]))
		if corrupt != "" {
			stored, err := disk.ReadFile(pathIn(root))
			require.NoError(t, err)
			stored[bytes.Index(stored, frameOf(corrupt).Bytes)] ^= 1
			require.NoError(t, disk.WriteFile(pathIn(root), stored))
		}
		o, _ := Read(disk, root)
		for i, bucket := range buckets {
			require.Equal(t, want[i], o.MayLackEnd(bucket), "%s, if %q is corrupt", bucket, corrupt)
		}
	}
}

// A hookedFile passes the result of each read to a function.
type hookedFile struct {
	vfs.File
	hook func(read []byte)
}

func (f hookedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	f.hook(p[:n])
	return n, err
}

func TestGroupThatIsCompletedDuringAScanIsNotCorrupt(t *testing.T) {
	frame := frameOf("1-a")
	f := mustCreate(t, newDisk(t), frame)
	isWritten := false
	r := &format.Reader{Size: f.size, File: hookedFile{f, func(read []byte) {
		if !isWritten {
			read[0], isWritten = ^read[0], true
		}
	}}}
	var c contents
	require.NoError(t, c.scan(&format.Scanner{Reader: r, Salt: f.salt, At: int64(len(new(format.Header).Encode()))}))
	require.True(t, isWritten)
	require.NoError(t, c.corruption)
	require.Equal(t, []Frame{frame}, c.frames)
}

// encryptedFile returns a journal without frames on an encrypted disk.
func encryptedFile(t *testing.T) (*crashfs.FS, *file) {
	disk := newDisk(t)
	fsys, err := crypt.Dir(disk, root, crypt.NewKeys(make([]byte, crypt.KeyLen)), crypt.Writing)
	require.NoError(t, err)
	require.NoError(t, crypt.Own(fsys, true))
	return disk, mustCreate(t, fsys)
}

func TestAllocatorExtendsTheFile(t *testing.T) {
	_, f := encryptedFile(t)
	require.NoError(t, f.preallocate(1000))
	size, err := f.Size()
	require.NoError(t, err)
	require.EqualValues(t, 2000, size)
}

func TestFailedWriteIsInDoubtIfItHasStoredTheGroup(t *testing.T) {
	frame := frameOf("1-a")
	var sample file
	sample.group.Reset()
	sample.add(&frame)
	length := len(sample.group.Finish(0, 0, 0))
	for missing, want := range map[int]bool{0: true, crypt.MinBlank: false, length: false} {
		disk, f := encryptedFile(t)
		require.NoError(t, f.preallocate(1000))
		disk.FailShort(disk.Calls()+1, length-missing, syscall.EIO)
		failEach(disk, crashfs.Truncate)
		f.add(&frame)
		inDoubt, err := f.commit()
		require.ErrorIs(t, err, syscall.EIO)
		require.Equal(t, want, inDoubt, "%d bytes are missing", missing)
	}
}

func TestOverlaySparesAnotherSegmentOfTheSameName(t *testing.T) {
	disk, frame := newDisk(t), frameOf("1-a")
	mustCreate(t, disk, frame)
	path := filepath.Join(root, frame.Segment)
	require.NoError(t, disk.MakeDir(filepath.Dir(path)))
	for _, salt := range []uint32{frame.Salt, frame.Salt + 1} {
		header := (&format.Header{Salt: salt}).Encode()
		require.NoError(t, disk.WriteFile(path, header))
		o, err := Read(disk, root)
		require.NoError(t, err)
		f, err := o.Open(disk, path)
		require.NoError(t, err)
		size, err := f.Size()
		require.NoError(t, err)
		require.Equal(t, salt == frame.Salt, size > int64(len(header)))
		require.NoError(t, f.Close())
	}
}

func TestSegmentWithoutAHeaderGetsTheFramesOfTheNewestSalt(t *testing.T) {
	disk, older, newer := newDisk(t), frameOf("1-a"), frameOf("1-a")
	newer.Salt++
	newer.Offset = older.end()
	mustCreate(t, disk, older, newer)
	path := filepath.Join(root, newer.Segment)
	require.NoError(t, disk.MakeDir(filepath.Dir(path)))
	require.NoError(t, disk.WriteFile(path, nil))
	o, err := Read(disk, root)
	require.NoError(t, err)
	got, err := fsutil.ReadFile(overlaidFS{disk, o}, path, newer.end())
	require.NoError(t, err)
	require.Equal(t, append(make([]byte, newer.Offset), newer.Bytes...), got)
}

type overlaidFS struct {
	vfs.FS
	overlay *Overlay
}

func (o overlaidFS) Open(name string) (vfs.File, error) { return o.overlay.Open(o.FS, name) }

// A mappedFile is a vfs.Mapper whose methods return an error.
type mappedFile struct {
	vfs.File
	err error
}

func (f mappedFile) Map(int64, bool) error { return f.err }
func (f mappedFile) Detach() error         { return f.err }

func TestOverlaidFilePassesMapAndDetachOn(t *testing.T) {
	require.ErrorIs(t, (&overlaidFile{File: mappedFile{err: syscall.EIO}}).Map(1, false), syscall.EIO)
	require.ErrorIs(t, (&overlaidFile{File: mappedFile{err: syscall.EIO}}).Detach(), syscall.EIO)
	require.ErrorIs(t, new(overlaidFile).Detach(), errors.ErrUnsupported)
}

func TestCorruptHeaderStillGivesAnOverlay(t *testing.T) {
	disk := newDisk(t)
	require.NoError(t, disk.WriteFile(pathIn(root), bytes.Repeat([]byte("no journal"), 10)))
	o, err := Read(disk, root)
	require.ErrorIs(t, err, store.ErrCorrupt)
	require.NotNil(t, o)
}

func TestFailedCommitGivesItsSpaceBack(t *testing.T) {
	disk := newDisk(t)
	f, frame := mustCreate(t, disk), frameOf("1-a")
	before := f.size
	failEach(disk, crashfs.Sync)
	f.add(&frame)
	_, err := f.commit()
	require.ErrorIs(t, err, syscall.EIO)
	require.Equal(t, before, f.size)
}

func TestRemoveUnfinished(t *testing.T) {
	disk := newDisk(t)
	require.NoError(t, RemoveUnfinished(disk, root))
	require.NoError(t, disk.WriteFile(pathIn(root)+newSuffix, nil))
	require.NoError(t, RemoveUnfinished(disk, root))
	require.Empty(t, disk.Strict().Files())
}

func TestOverlaidFileReadsLikeOneThatHasItsFrames(t *testing.T) {
	disk := newDisk(t)
	require.NoError(t, disk.WriteFile("segment", []byte("ab")))
	short, err := disk.Open("segment")
	require.NoError(t, err)
	f := &overlaidFile{short, []Frame{{Offset: 4, Bytes: []byte("ef")}}}
	p := []byte("????????")
	n, err := f.ReadAt(p, 0)
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, "ab\x00\x00ef", string(p[:n]))

	disk.Fail(disk.Calls()+2, io.EOF) // the file shrinks after the call of Size
	_, err = f.ReadAt(p[:6], 0)
	require.NoError(t, err)
	failEach(disk, crashfs.ReadAt)
	_, err = f.ReadAt(p, 0)
	require.ErrorIs(t, err, syscall.EIO)
	require.NoError(t, f.Close())
}

func TestCompressedRecordIsNoFrame(t *testing.T) {
	var e format.Entry
	e.Key, e.Created, e.CompressedSize = frameOf("1-a").Segment, 1, 1
	err := new(contents).add(new(format.Reader), []format.Entry{e})
	require.ErrorContains(t, err, "expected a frame of a segment")
}

func TestFailedCreationLeavesNoFile(t *testing.T) {
	disk := newDisk(t)
	failEach(disk, crashfs.Sync)
	_, err := createFile(disk, root, new(metrics.Disk), nil)
	require.ErrorIs(t, err, syscall.EIO)
	require.Empty(t, disk.Files())
}
