package crypt

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A medium encrypts a backup, and has the ways to read it.
type medium struct {
	start   int // of the chunks
	write   func(plain []byte) []byte
	readers map[string]func(stored []byte) ([]byte, error)
}

func archives(t *testing.T) medium {
	keys := randomKeys()
	inPlace := func(stored []byte, size int64) ([]byte, error) {
		r, err := OpenArchive(io.NewSectionReader(bytes.NewReader(stored), 0, size), keys)
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	}
	return medium{
		start: wrappedLen,
		write: func(plain []byte) []byte {
			var stored bytes.Buffer
			require.NoError(t, WriteArchive(&stored, keys, func(w io.Writer) error {
				_, err := w.Write(plain)
				return err
			}))
			return stored.Bytes()
		},
		readers: map[string]func([]byte) ([]byte, error){
			"spooled": func(stored []byte) ([]byte, error) { return inPlace(stored, math.MaxInt64) },
			"stream": func(stored []byte) ([]byte, error) {
				r, _, err := ReadArchive(bytes.NewReader(stored), keys)
				if err != nil {
					return nil, err
				}
				return io.ReadAll(r)
			},
		},
	}
}

func points(t *testing.T) medium {
	root := t.TempDir()
	fsys, err := Repository(vfs.OS{}, root, randomKeys(), false)
	require.NoError(t, err)
	require.NoError(t, Own(fsys, true))
	name := filepath.Join(root, "point")
	return medium{
		start: int(headerLen),
		write: func(plain []byte) []byte {
			f := create(t, fsys, name)
			half := len(plain) / 2
			require.NoError(t, writeAt(f, string(plain[:half]), 0))
			require.NoError(t, f.Sync()) // as a long point does
			require.NoError(t, writeAt(f, string(plain[half:]), int64(half)))
			require.NoError(t, f.Sync())
			return must(os.ReadFile(name))
		},
		readers: map[string]func([]byte) ([]byte, error){
			"point": func(stored []byte) ([]byte, error) {
				require.NoError(t, os.WriteFile(name, stored, 0o600))
				return fsutil.ReadFile(fsys, name, math.MaxInt64)
			},
		},
	}
}

func TestBackupsOfAnyLengthAreRead(t *testing.T) {
	for _, m := range []medium{archives(t), points(t)} {
		for _, n := range []int{0, 1, chunkLen - 1, chunkLen, chunkLen + 1, 2 * chunkLen, 3*chunkLen + 5, (2*chunksPerWrite+3)*chunkLen + 7} {
			plain := randomBytes(n)
			stored := m.write(plain)
			for name, read := range m.readers {
				got, err := read(stored)
				require.NoError(t, err, "%s, %d bytes", name, n)
				require.True(t, bytes.Equal(plain, got), "%s, %d bytes", name, n)
			}
		}
	}
}

func TestChangedBackupsAreCorrupt(t *testing.T) {
	for _, m := range []medium{archives(t), points(t)} {
		changed := map[string][]byte{}
		small := m.write([]byte("a small backup"))
		for i := range small {
			flipped := slices.Clone(small)
			flipped[i] ^= 1 << (i % 8)
			changed[fmt.Sprint("a flipped bit in byte ", i)] = flipped
			changed[fmt.Sprint("cut to ", i)] = small[:i]
		}
		plain := make([]byte, 3*chunkLen)
		large, other := m.write(plain), m.write(plain)
		chunk := func(stored []byte, n int) []byte { return stored[m.start+n*sealedLen:][:sealedLen] }
		head, tail := large[:m.start], large[m.start+3*sealedLen:]
		changed["swapped chunks"] = slices.Concat(head, chunk(large, 1), chunk(large, 0), chunk(large, 2), tail)
		changed["a missing chunk"] = slices.Concat(head, chunk(large, 0), chunk(large, 2), tail)
		changed["a missing last chunk"] = slices.Concat(head, chunk(large, 0), chunk(large, 1), tail)
		changed["a chunk of another file"] = slices.Concat(head, chunk(large, 0), chunk(other, 1), chunk(large, 2), tail)
		early := slices.Clone(changed["a missing last chunk"])
		chunk(early, 1)[0] |= lastFlag >> 24
		changed["an early end"] = early

		for how, stored := range changed {
			for name, read := range m.readers {
				_, err := read(stored)
				require.ErrorIs(t, err, store.ErrCorrupt, "%s: %s", name, how)
			}
		}
	}
}

// A flakyWriter fails in one call.
type flakyWriter struct{ calls, failing int }

func (w *flakyWriter) Write(p []byte) (int, error) {
	if w.calls++; w.calls == w.failing {
		return 0, io.ErrClosedPipe
	}
	return len(p), nil
}

func TestArchiveGetsNoLastChunkAfterAFailedWrite(t *testing.T) {
	out := &flakyWriter{failing: 2} // the first call writes the key
	err := WriteArchive(out, randomKeys(), func(w io.Writer) error {
		for range 2 {
			_, err := w.Write(make([]byte, 2*chunkLen))
			require.ErrorIs(t, err, io.ErrClosedPipe)
		}
		return nil
	})
	require.ErrorIs(t, err, io.ErrClosedPipe)
	require.Equal(t, out.failing, out.calls)
}

// A shortWriter drops the last byte of one write, and returns no error.
type shortWriter struct{ short, writes int }

func (w *shortWriter) Write(p []byte) (int, error) {
	w.writes++
	if w.writes == w.short {
		return len(p) - 1, nil
	}
	return len(p), nil
}

func TestShortWriteFailsAnArchive(t *testing.T) {
	for _, short := range []int{1, 2, 3} { // the key, a whole chunk, and the last one
		err := WriteArchive(&shortWriter{short: short}, randomKeys(), func(w io.Writer) error {
			_, err := w.Write(make([]byte, chunkLen+1))
			return err
		})
		require.ErrorIs(t, err, io.ErrShortWrite, "write %d", short)
	}
}

func TestOverlongChunkIsRejectedBeforeItIsRead(t *testing.T) {
	r := bytes.NewReader(append(binary.BigEndian.AppendUint32(nil, chunkLen+1), "rest"...))
	o := opener{aead: randomKey().gcm(nil, forArchive)}
	require.ErrorIs(t, o.open(r, 0), store.ErrCorrupt)
	require.Equal(t, len("rest"), r.Len())
}

func TestPointIsOnlyAppendedTo(t *testing.T) {
	d := newKeyedDisk(t)
	f := create(t, d.repository(t, d.key), filepath.Join(diskRoot, "point"))
	require.NoError(t, writeAt(f, "first", 0))
	require.ErrorIs(t, writeAt(f, "early", 4), errRewrite)
	require.ErrorIs(t, writeAt(f, "late", 6), errRewrite)
}

func TestChangedLabelOfAPointDoesNotBlameTheKeyFiles(t *testing.T) {
	m := points(t)
	stored := m.write([]byte("a small backup"))
	stored[labelAt+saltLen] ^= 1 // in the ID of the data key
	_, err := m.readers["point"](stored)
	require.ErrorContains(t, err, "the encrypted bytes were changed")
}

func TestPointWithBytesAfterItsLastChunkIsCorrupt(t *testing.T) {
	m := points(t)
	stored := m.write([]byte("a small backup"))
	_, err := m.readers["point"](slices.Insert(stored, len(stored)-len(footer), 0))
	require.ErrorContains(t, err, "cut off or extended")
}

func TestUnreadablePointIsNotCorrupt(t *testing.T) {
	d := newKeyedDisk(t)
	fsys, name := d.repository(t, d.key), filepath.Join(diskRoot, "point")
	require.NoError(t, create(t, fsys, name).Sync())
	for failing := 1; failing <= 2; failing++ { // the header, and the footer
		reads := 0
		d.Before(func(c crashfs.Call) {
			if c.Kind != crashfs.ReadAt {
				return
			}
			if reads++; reads == failing {
				d.Fail(c.N, syscall.EIO)
			}
		})
		_, err := fsys.Open(name)
		require.ErrorIs(t, err, syscall.EIO)
	}
}

func TestEncryptedBackupsAskForAKey(t *testing.T) {
	_, _, err := ReadArchive(bytes.NewReader(archives(t).write(nil)), nil)
	require.EqualError(t, err, format.NeedsKey(archiveName).Error())
	_, err = Repository(newKeyedDisk(t).FS, diskRoot, nil, false)
	require.EqualError(t, err, format.NeedsKey(diskRoot).Error())
}

func TestIntactChunkIsReadAgainAfterACorruptOne(t *testing.T) {
	keys, plain := randomKeys(), randomBytes(2*chunkLen)
	var stored bytes.Buffer
	require.NoError(t, WriteArchive(&stored, keys, func(w io.Writer) error {
		_, err := w.Write(plain)
		return err
	}))
	stored.Bytes()[stored.Len()-1] ^= 1
	r := must(OpenArchive(io.NewSectionReader(bytes.NewReader(stored.Bytes()), 0, int64(stored.Len())), keys))
	got := make([]byte, 100)
	for range 2 {
		must(r.ReadAt(got, 0))
		require.Equal(t, plain[:len(got)], got)
		_, err := r.ReadAt(got, chunkLen)
		require.ErrorIs(t, err, store.ErrCorrupt)
	}
}

// emptyArchive returns an archive without contents.
func emptyArchive(t *testing.T, keys Keys) []byte {
	var stored bytes.Buffer
	require.NoError(t, WriteArchive(&stored, keys, func(io.Writer) error { return nil }))
	return stored.Bytes()
}

func TestArchiveThatEndsWithinItsRetiredKeysIsCorrupt(t *testing.T) {
	keys := randomKeys()
	keys.retired = []string{randomKey().id()}
	stored := emptyArchive(t, keys)
	for n := range wrappedLen + countLen + idLen {
		_, _, err := ReadArchive(bytes.NewReader(stored[:n]), keys)
		require.ErrorIs(t, err, store.ErrCorrupt, "%d bytes", n)
	}
}

func TestArchiveKeyIDNamesTheKeyThatOpens(t *testing.T) {
	key, other := randomKey(), randomKey()
	stored := emptyArchive(t, keysOf(key))
	r := io.NewSectionReader(bytes.NewReader(stored), 0, int64(len(stored)))
	require.Equal(t, key.id(), ArchiveKeyID(r, keysOf(other, key)))
	require.Empty(t, ArchiveKeyID(r, keysOf(other)))
	require.Empty(t, ArchiveKeyID(r, nil))
}
