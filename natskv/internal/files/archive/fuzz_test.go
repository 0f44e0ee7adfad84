package archive

import (
	"bytes"
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// requireOrderOrCorruption checks what holds for any files.
func requireOrderOrCorruption(t *testing.T, got reading) {
	if got.err != nil {
		require.True(t, isCorrupt(got.err), "%v", got.err)
		return
	}
	previous := uint64(0)
	for _, m := range got.messages {
		require.Greater(t, m.Sequence, previous)
		previous = m.Sequence
	}
	require.LessOrEqual(t, previous, got.last)
}

// fuzzedDir returns a function that replaces a file in a directory, and reads the stream. It also
// salvages the stream, which never fails.
func fuzzedDir(f *testing.F, files streamFiles, name string) func(*testing.T, []byte) reading {
	dir := files.dir(f)
	return func(t *testing.T, content []byte) reading {
		writeFile(t, dir, name, content)
		got := readDir(t, dir)
		requireOrderOrCorruption(t, got)
		salvaged, _ := salvageDir(t, dir)
		requireOrderOrCorruption(t, salvaged)
		return got
	}
}

// withValidChecksums repairs the records at the start of a block, so that the fuzzer gets past them.
func withValidChecksums(number int, content []byte) []byte {
	content = bytes.Clone(content)
	b := blockOf("", testStream, number, nil)
	for rest := content; len(rest) >= recordHeaderSize; {
		length := recordLength(rest)
		if length < recordHeaderSize+checksumSize || length > len(rest) {
			break
		}
		b.isIntact(rest[:recordHeaderSize], rest[recordHeaderSize:length])
		copy(rest[length-checksumSize:], b.actual[:])
		rest = rest[length:]
	}
	return content
}

// FuzzBlock reads bytes as the last block of a directory. Compression changes no valid result.
func FuzzBlock(f *testing.F) {
	s := newSample()
	s.config.AllowAtomic = true
	files := s.stopped()
	f.Add(files[blockName(3)])
	f.Add(slices.Concat(files[blockName(3)], encodeBlock(3, put(10, "a", "Nats-Batch-Id: x"), removal(4), put(11, "b", "Nats-TTL: 1s"))))
	f.Add(slices.Concat(files[blockName(3)], files[blockName(3)][:25]))
	read := fuzzedDir(f, files, blockName(3))
	f.Fuzz(func(t *testing.T, content []byte) {
		read(t, content)
		content = withValidChecksums(3, content)
		plain := read(t, content)
		if len(content) < checksumSize {
			return
		}
		if compressed := read(t, compressBlock(content)); compressed.err == nil {
			require.Equal(t, plain, compressed)
		}
	})
}

// FuzzCompressedBlock reads bytes as what follows the prefix of a compressed block.
func FuzzCompressedBlock(f *testing.F) {
	files := newSample().files()
	f.Add(compressBlock(files[blockName(3)])[len(compressedMagic):])
	read := fuzzedDir(f, files, blockName(3))
	f.Fuzz(func(t *testing.T, content []byte) { read(t, append([]byte(compressedMagic), content...)) })
}

// FuzzIndex reads bytes as an index with a valid checksum. No index invents a message.
func FuzzIndex(f *testing.F) {
	s := newSample()
	indexes := [][]byte{s.index(len(s.live))}
	for _, backup := range serverBackups {
		indexes = append(indexes, unpack(f, backup)[indexName])
	}
	for _, index := range indexes {
		f.Add(index[:max(0, len(index)-checksumSize)])
	}
	read := fuzzedDir(f, s.files(), indexName)
	f.Fuzz(func(t *testing.T, content []byte) { s.requireWritten(t, read(t, withChecksum(content))) })
}

// FuzzBlockIndex reads bytes as the index of a block.
func FuzzBlockIndex(f *testing.F) {
	s := newSample()
	f.Add(appendNumbers([]byte{setMagic, 1}, 2, 0, 2, 0, 4, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1))
	for name, content := range unpack(f, "server-2.9") {
		if path.Ext(name) == ".idx" {
			f.Add(content)
		}
	}
	read := fuzzedDir(f, s.files(), "msgs/1.idx")
	f.Fuzz(func(t *testing.T, content []byte) {
		got := read(t, content)
		require.NoError(t, got.err)
		s.requireWritten(t, got)
	})
}

func (s sample) requireWritten(t *testing.T, got reading) {
	for _, m := range got.messages {
		require.Equal(t, s.messages(m.Sequence), []Message{m})
	}
}
