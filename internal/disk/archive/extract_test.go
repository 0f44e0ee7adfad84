package archive

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/dirlock"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The offsets of the headers in a sample. The segment fills its block, so it has no padding.
const (
	segmentAt  = 2 * blockSize
	lockFileAt = 4 * blockSize
)

// sample returns an archive with one sealed segment, and a lock file of the greatest valid size.
func sample(t *testing.T) []byte {
	m := format.Manifest{Bucket: "b", Segments: []format.Segment{{Number: 1, Size: blockSize, Index: 100}}}
	manifest, err := m.Encode()
	require.NoError(t, err)
	lockFile := make([]byte, dirlock.MaxFileSize)
	copy(lockFile, format.Marker(0))

	var archive bytes.Buffer
	require.NoError(t, writeBytes(&archive, "1-b/MANIFEST", manifest))
	require.NoError(t, writeBytes(&archive, "1-b/00000001.seg", []byte(strings.Repeat("s", blockSize))))
	require.NoError(t, writeBytes(&archive, "REVKV", lockFile))
	require.NoError(t, writeTrailer(&archive))
	return archive.Bytes()
}

func extractTo(ctx context.Context, r io.Reader, fsys vfs.FS) error {
	return Extract(ctx, r, fsys, ".", func(string) error { return nil })
}

// requireCorrupt requires that Extract and Mount reject an archive with the same error.
func requireCorrupt(t *testing.T, data []byte, offset int, reason string) {
	t.Helper()
	var corrupt *store.CorruptError
	require.ErrorAs(t, extractTo(t.Context(), bytes.NewReader(data), crashfs.New()), &corrupt)
	require.ErrorContains(t, corrupt, reason)
	require.EqualValues(t, offset, corrupt.Offset)
	_, err := Mount(t.Context(), inMemory(data))
	require.Equal(t, corrupt, err)
}

func TestMountHoldsTheExtractedFiles(t *testing.T) {
	disk := crashfs.New()
	require.NoError(t, extractTo(t.Context(), bytes.NewReader(sample(t)), disk))
	mounted, err := Mount(t.Context(), inMemory(sample(t)))
	require.NoError(t, err)

	durable := disk.Strict()
	require.Len(t, durable.Files(), 2)
	for _, file := range durable.Files() {
		want, err := durable.ReadFile(file.Name)
		require.NoError(t, err)
		got, err := fsutil.ReadFile(mounted, filepath.FromSlash(file.Name), blockSize)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	_, err = mounted.List("2-missing")
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = mounted.Open("missing")
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestUnexpectedHeadersAreCorrupt(t *testing.T) {
	for name, test := range map[string]struct {
		at     int
		change func(*block)
		reason string
	}{
		"a link":            {segmentAt, func(b *block) { b.typeFlag()[0] = '2' }, "expected a regular file"},
		"another directory": {segmentAt, func(b *block) { copy(b.prefix(), "other") }, `found "other/1-b/00000001.seg"`},
		"a shorter segment": {segmentAt, func(b *block) { putOctal(b.size(), 511) }, "of 512 bytes"},
		"a large manifest":  {0, func(b *block) { putOctal(b.size(), format.MaxManifest+1) }, "expected at most"},
		"a large lock file": {lockFileAt, func(b *block) { putOctal(b.size(), dirlock.MaxFileSize+1) }, "expected at most"},
		"an invalid size":   {lockFileAt, func(b *block) { b.size()[0] = '-' }, "expected a backup"},
		"another format":    {lockFileAt, func(b *block) { clear(b.magic()) }, "expected a backup"},
	} {
		t.Run(name, func(t *testing.T) {
			data := sample(t)
			editHeader(data[test.at:], test.change)
			requireCorrupt(t, data, test.at+blockSize, test.reason)
		})
	}
}

func TestFlippedBitInAHeaderOrTheTrailerIsCorrupt(t *testing.T) {
	size := len(sample(t))
	for _, at := range []int{0, segmentAt, lockFileAt, size - 2*blockSize, size - blockSize} {
		data := sample(t)
		end := at + blockSize
		data[end-1] ^= 1 // no field includes this byte
		requireCorrupt(t, data, end, "expected a backup")
	}
}

func TestTruncatedArchiveIsCorruptAtItsEnd(t *testing.T) {
	data := sample(t)
	for end := 0; end <= lockFileAt+2*blockSize; end += blockSize / 4 {
		requireCorrupt(t, data[:end], end, "expected a backup")
	}
}

func TestFailedReadIsNotCorruption(t *testing.T) {
	data := sample(t)
	for end := 0; end < len(data); end += blockSize / 2 {
		failing := io.MultiReader(bytes.NewReader(data[:end]), iotest.ErrReader(syscall.EIO))
		err := extractTo(t.Context(), failing, crashfs.New())
		require.ErrorIs(t, err, syscall.EIO, end)
		require.NotErrorIs(t, err, store.ErrCorrupt, end)
	}
}

func TestCancelledExtractReadsNoFurther(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	data := sample(t)
	r := bytes.NewReader(data)
	err := Extract(ctx, r, crashfs.New(), ".", func(string) error {
		cancel()
		return nil
	})
	require.Equal(t, context.Canceled, err)
	require.Equal(t, len(data)-lockFileAt, r.Len())
}

func TestArchiveIsRecognizedByItsBeginning(t *testing.T) {
	for beginning, want := range map[string]bool{
		string(sample(t)): true, format.EncryptedLine: true, format.KeyRingLine: true, "revkv 5 is no archive": false,
	} {
		disk := crashfs.New()
		require.NoError(t, disk.WriteFile("file", []byte(beginning+strings.Repeat(" ", blockSize))))
		require.Equal(t, want, Is(disk, "file"), "%.20q", beginning)
	}
}
