package archive

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

const testStream = "KV_B"

// streamFiles are the files of a stream, by their names in a tar archive.
type streamFiles map[string][]byte

func blockName(number int) string { return fmt.Sprintf("msgs/%d.blk", number) }

// put returns a message whose value tells its sequence. Each header is a line.
func put(sequence uint64, key string, headers ...string) record {
	m := Message{Subject: "$KV.B." + key, Sequence: sequence, Time: int64(sequence), Data: fmt.Append(nil, "value-", sequence)}
	if len(headers) > 0 {
		m.Header = []byte("NATS/1.0\r\n" + strings.Join(headers, "\r\n") + "\r\n\r\n")
	}
	return record{Message: m}
}

func removal(sequence uint64) record {
	return record{Sequence: sequence, tombstone: true}
}

func encodeBlock(number int, records ...record) (content []byte) {
	for _, r := range records {
		content = appendRecord(content, number, &r)
	}
	return content
}

// appendRecord appends a record of the block with a number. See block.go for its layout.
func appendRecord(b []byte, number int, r *record) []byte {
	length, sequence := uint32(r.StoredSize()), r.Sequence
	if len(r.Header) > 0 {
		length |= hasHeaders
	}
	if r.tombstone {
		sequence |= tombstone
	}
	b = binary.LittleEndian.AppendUint32(b, length)
	start := len(b)
	b = binary.LittleEndian.AppendUint64(b, sequence)
	b = binary.LittleEndian.AppendUint64(b, uint64(r.Time))
	hash := hashFor(fmt.Sprint(testStream, "-", number))
	_, _ = hash.Write(slices.Concat(b[start:], []byte(r.Subject), r.Header, r.Data)) // a hash never fails
	b = binary.LittleEndian.AppendUint16(b, uint16(len(r.Subject)))
	b = append(b, r.Subject...)
	if len(r.Header) > 0 {
		b = binary.LittleEndian.AppendUint32(b, uint32(len(r.Header)))
	}
	b = append(b, r.Header...)
	b = append(b, r.Data...)
	return hash.Sum(b)
}

func compress(content []byte) []byte {
	var out bytes.Buffer
	w := s2.NewWriter(&out, s2.WriterConcurrency(1))
	_, _ = w.Write(content) // a buffer never fails
	_ = w.Close()
	return out.Bytes()
}

func compressBlock(content []byte) []byte {
	end := len(content) - checksumSize
	front := binary.AppendUvarint([]byte(compressedMagic), uint64(len(content)))
	return slices.Concat(front, compress(content[:end]), content[end:])
}

// A sample describes a stream. Its blocks are numbered from 1.
type sample struct {
	config streamConfig
	blocks [][]record
	live   []uint64
}

// newSample returns a stream with each reason for which a message is not live.
func newSample() sample {
	return sample{
		config: streamConfig{Depth: 2, DenyDelete: true},
		blocks: [][]record{
			{put(1, "a"), put(2, "b"), put(3, "c"), put(4, "a")},
			{put(5, "a"), put(6, "b", "KV-Operation: PURGE", "Nats-Rollup: sub"), put(7, "d")},
			{removal(3), put(8, "d", "Color: red"), put(9, "e")},
		},
		live: []uint64{4, 5, 6, 7, 8, 9},
	}
}

// files returns the files without an index.
func (s sample) files() streamFiles {
	s.config.Name = testStream
	meta, _ := json.Marshal(s.config) // all fields can be encoded
	files := streamFiles{metaName: meta, metaSumName: hex.AppendEncode(nil, checksumOf(testStream, meta))}
	for i, records := range s.blocks {
		files[blockName(i+1)] = encodeBlock(i+1, records...)
	}
	return files
}

// stopped returns the files with a current index.
func (s sample) stopped() streamFiles {
	files := s.files()
	files[indexName] = s.index(len(s.live))
	return files
}

// messages returns the messages with some sequences.
func (s sample) messages(sequences ...uint64) (found []Message) {
	for _, r := range slices.Concat(s.blocks...) {
		if r.isMessage() && slices.Contains(sequences, r.Sequence) {
			found = append(found, r.Message)
		}
	}
	return found
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func withChecksum(index []byte) []byte { return slices.Concat(index, checksumOf(testStream, index)) }

// index returns an index of version 1 that states a number of messages. The fields that no reader
// needs are zero, and all sequences must be below 64.
func (s sample) index(count int) []byte {
	var last uint64
	var spans []byte
	for i, records := range s.blocks {
		var first, deleted, bitmap uint64
		for _, r := range records {
			switch {
			case !r.isMessage():
				continue
			case !slices.Contains(s.live, r.Sequence):
				deleted++
				bitmap |= 1 << r.Sequence
			}
			if first == 0 {
				first = r.Sequence
			}
			last = r.Sequence
		}
		spans = appendNumbers(spans, uint64(i+1), 0, first, 0, last, 0, deleted)
		if deleted > 0 {
			spans = append(spans, setMagic, 2, 1, 0, 0, 0, byte(deleted), 0, 0, 0)
			spans = binary.LittleEndian.AppendUint64(spans, 0)
			spans = binary.LittleEndian.AppendUint64(spans, bitmap)
			spans = append(spans, make([]byte, 31*8+2)...)
		}
	}
	subjects := map[string]uint64{}
	for _, m := range s.messages(s.live...) {
		subjects[m.Subject]++
	}
	b := appendNumbers([]byte{11, 1}, uint64(count), 0, 0, 0, last, 0, uint64(len(subjects)))
	for _, subject := range slices.Sorted(maps.Keys(subjects)) {
		b = append(appendNumbers(b, uint64(len(subject))), subject...)
		b = appendNumbers(b, subjects[subject], 0)
		if subjects[subject] > 1 {
			b = appendNumbers(b, 0)
		}
	}
	n := len(s.blocks)
	b = append(appendNumbers(b, uint64(n)), spans...)
	lastBlock := encodeBlock(n, s.blocks[n-1]...)
	return withChecksum(append(appendNumbers(b, uint64(n)), lastBlock[len(lastBlock)-checksumSize:]...))
}

// unpack returns the files in the backup of a real server.
func unpack(t testing.TB, backup string) streamFiles {
	compressed, err := os.ReadFile(filepath.Join("../../../testdata/backups", backup, "stream.tar.s2"))
	require.NoError(t, err)
	files := streamFiles{}
	for r := tar.NewReader(s2.NewReader(bytes.NewReader(compressed))); ; {
		h, err := r.Next()
		if err == io.EOF {
			return files
		}
		require.NoError(t, err)
		files[h.Name], err = io.ReadAll(r)
		require.NoError(t, err)
	}
}

func writeFile(t testing.TB, dir, name string, content []byte) {
	path := filepath.Join(dir, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o777))
	require.NoError(t, os.WriteFile(path, content, 0o666))
}

// dir writes the files to a new directory.
func (f streamFiles) dir(t testing.TB) string {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, messagesDir), 0o777))
	for name, content := range f {
		writeFile(t, dir, name, content)
	}
	return dir
}

// A reading is all that a Reader tells.
type reading struct {
	messages []Message
	last     uint64
	caveats  string
	err      error
}

func readAll(r *Reader, err error) (result reading) {
	if err != nil {
		return reading{err: err}
	}
	err = r.Each(func(m *Message) error {
		result.messages = append(result.messages, Message{m.Subject, m.Sequence, m.Time, bytes.Clone(m.Header), bytes.Clone(m.Data)})
		return nil
	})
	return reading{result.messages, r.Last(), strings.Join(r.Caveats(), "\n"), err}
}

func openDir(t testing.TB, dir string, opts Options) (*Reader, error) {
	meta, err := ReadMeta(dir)
	if err != nil {
		return nil, err
	}
	return OpenDir(t.Context(), dir, meta, opts)
}

func readDir(t testing.TB, dir string) reading { return readAll(openDir(t, dir, Options{})) }

func (f streamFiles) readAsDir(t testing.TB, opts Options) reading {
	return readAll(openDir(t, f.dir(t), opts))
}

// readAsTar needs fewer than 10 blocks, because it sorts them by name.
func (f streamFiles) readAsTar(t testing.TB, opts Options) reading {
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(f[name]))}))
		_, err := w.Write(f[name])
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return readAll(Open(t.Context(), "backup", bytes.NewReader(compress(packed.Bytes())), opts))
}

// require checks a successful reading. caveat is a part of the caveats, or empty if there are none.
func (r reading) require(t testing.TB, messages []Message, last uint64, caveat string) {
	t.Helper()
	require.NoError(t, r.err)
	require.Equal(t, messages, r.messages)
	require.Equal(t, last, r.last)
	if caveat == "" {
		require.Empty(t, r.caveats)
	}
	require.Contains(t, r.caveats, caveat)
}

func isCorrupt(err error) bool {
	_, ok := errors.AsType[*store.CorruptError](err)
	return ok
}

// requireCorrupt checks that the error is corruption of a file.
func (r reading) requireCorrupt(t testing.TB, name string) {
	t.Helper()
	var corrupt *store.CorruptError
	require.ErrorAs(t, r.err, &corrupt)
	require.Equal(t, filepath.Base(name), filepath.Base(corrupt.File), "%v", r.err)
}
