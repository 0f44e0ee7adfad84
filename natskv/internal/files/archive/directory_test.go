package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

// Parts of the caveats.
const (
	noCleanStop = "do not show a clean stop"
	tornWrite   = "a torn write"
)

var serverBackups = []string{"server-2.9", "server-2.10", "server-2.12", "markers-2.12"}

func TestDirectoryHasTheMessagesOfItsBackup(t *testing.T) {
	for _, backup := range serverBackups {
		t.Run(backup, func(t *testing.T) {
			files := unpack(t, backup)
			want, got := files.readAsTar(t, Options{}), files.readAsDir(t, Options{})
			require.NoError(t, want.err)
			require.NotEmpty(t, want.messages)
			caveat := ""
			if files[indexName] == nil {
				caveat = noCleanStop
			}
			got.require(t, want.messages, want.last, caveat)
		})
	}
}

func TestCompressedBlocksAreRead(t *testing.T) {
	s := newSample()
	files := s.stopped()
	for number := 1; number <= len(s.blocks); number++ {
		files[blockName(number)] = compressBlock(files[blockName(number)])
		files.readAsDir(t, Options{}).require(t, s.messages(s.live...), 9, "")
	}
}

func TestBlocksAreReadInTheOrderOfTheirNumbers(t *testing.T) {
	s := sample{config: streamConfig{Depth: 1}, live: []uint64{11}}
	for i := range uint64(11) {
		s.blocks = append(s.blocks, []record{put(i+1, "a")})
	}
	s.files().readAsDir(t, Options{}).require(t, s.messages(11), 11, noCleanStop)
}

func TestTornTailIsIgnored(t *testing.T) {
	s := newSample()
	files := s.stopped()
	tail := encodeBlock(3, put(10, "a", "Color: blue"))
	dir := files.dir(t)
	readWith := func(tail []byte) reading {
		writeFile(t, dir, blockName(3), slices.Concat(files[blockName(3)], tail))
		return readDir(t, dir)
	}
	for written := range len(tail) {
		if written > 0 {
			readWith(tail[:written]).require(t, s.messages(s.live...), 9, fmt.Sprintf("last %d bytes are %s", written, tornWrite))
		}
		for _, size := range []int{len(tail), 4096} {
			got := readWith(slices.Concat(tail[:written], make([]byte, size-written)))
			if written > len(tail)-checksumSize { // it looks like a complete record that is corrupt
				got.requireCorrupt(t, blockName(3))
			} else {
				got.require(t, s.messages(s.live...), 9, tornWrite)
			}
		}
	}
}

func TestOnlyTheLastBlockCanBeTorn(t *testing.T) {
	s := newSample()
	files := s.files()
	files[blockName(3)] = append(files[blockName(3)], 1, 2, 3)
	files[blockName(4)] = nil
	files.readAsDir(t, Options{}).require(t, s.messages(s.live...), 9, tornWrite)
	files[blockName(4)] = encodeBlock(4, put(10, "a"))
	files.readAsDir(t, Options{}).requireCorrupt(t, blockName(3))
}

// No checksum covers the length of a subject. Only a current index shows that it is wrong.
func TestFlippedBitNeverChangesAMessageSilently(t *testing.T) {
	s := newSample()
	want := s.messages(s.live...)
	compressed := func(files streamFiles) streamFiles {
		files[blockName(3)] = compressBlock(files[blockName(3)])
		return files
	}
	for name, c := range map[string]struct {
		files   streamFiles
		flipped []string
	}{
		"stopped":            {s.stopped(), []string{metaName, metaSumName, blockName(1), blockName(2), blockName(3), indexName}},
		"stopped compressed": {compressed(s.stopped()), []string{blockName(3)}},
		"killed":             {s.files(), []string{blockName(2), blockName(3)}},
		"killed compressed":  {compressed(s.files()), []string{blockName(3)}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := c.files.dir(t)
			for _, name := range c.flipped {
				eachFlip(t, filepath.Join(dir, name), func(at int) {
					got := readDir(t, dir)
					switch {
					case got.err != nil:
						assert.True(t, isCorrupt(got.err), "byte %d of %s: %v", at, name, got.err)
					case got.last == 9 && reflect.DeepEqual(want, got.messages):
						assert.True(t, name != indexName || got.caveats != "", "byte %d of the index", at)
					case c.files[indexName] == nil && isSubjectLength(c.files[name], at):
						assert.Contains(t, got.caveats, noCleanStop)
					default:
						t.Errorf("byte %d of %s changes the messages; caveats: %q", at, name, got.caveats)
					}
				})
			}
		})
	}
}

// eachFlip calls f while one bit of a file is flipped: the lowest of each byte, or at full size all.
func eachFlip(t *testing.T, path string, f func(at int)) {
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer file.Close()
	set := func(at int, b byte) {
		_, err := file.WriteAt([]byte{b}, int64(at))
		require.NoError(t, err)
	}
	for at, b := range content {
		for bit := range testsize.Pick(1, 8) {
			set(at, b^1<<bit)
			f(at)
		}
		set(at, b)
	}
}

func isSubjectLength(block []byte, at int) bool {
	for at >= recordLength(block) {
		at -= recordLength(block)
		block = block[recordLength(block):]
	}
	return at == recordHeaderSize-2 && !bytes.HasPrefix(block, []byte(compressedMagic))
}

func TestCurrentIndexRevealsLostMessages(t *testing.T) {
	s := newSample()
	for number := 1; number <= len(s.blocks); number++ { // each ends with a live message
		files := s.stopped()
		name := blockName(number)
		dir := files.dir(t)
		for size := range len(files[name]) {
			writeFile(t, dir, name, files[name][:size])
			require.True(t, isCorrupt(readDir(t, dir).err), "%s with %d bytes", name, size)
		}
		require.NoError(t, os.Remove(filepath.Join(dir, name)))
		readDir(t, dir).requireCorrupt(t, indexName)
	}
	files := s.stopped()
	for number := range s.blocks {
		delete(files, blockName(number+1))
	}
	files.readAsDir(t, Options{}).requireCorrupt(t, indexName)
}

// A server removes an expired block without a trace, and any block while it writes a backup.
func TestBlockThatAServerCanHaveRemovedMayBeMissing(t *testing.T) {
	s := newSample()
	files := s.stopped()
	delete(files, blockName(1))
	files.readAsTar(t, Options{}).require(t, s.messages(5, 6, 7, 8, 9), 9, "counts 6 revisions, but 5 were found")

	s.config.MaxAge = time.Hour // the messages are from 1970
	files = s.stopped()
	delete(files, blockName(1))
	files.readAsDir(t, Options{}).require(t, s.messages(5, 6, 7, 8, 9), 9, "counts 6 revisions, but 5 were found")
}

func TestIndexAheadOfTheBlocksIsCorruptionExceptInABackup(t *testing.T) {
	s, later := newSample(), newSample()
	later.blocks[2] = append(later.blocks[2], put(10, "a"))
	later.live = []uint64{5, 6, 7, 8, 9, 10}
	files := s.files()
	files[indexName] = later.index(len(later.live))
	files.readAsDir(t, Options{}).requireCorrupt(t, indexName)
	files.readAsTar(t, Options{}).require(t, s.messages(s.live...), 9, "")
}

func TestIndexThatContradictsItsCountIsReplayed(t *testing.T) {
	s := newSample()
	for name, c := range map[string]struct {
		listed []uint64
		count  int
	}{
		"lists removed messages": {[]uint64{1, 2, 3, 4, 5, 6, 7, 8, 9}, 6},
		"counts too many":        {s.live, 7},
	} {
		t.Run(name, func(t *testing.T) {
			wrong := s
			wrong.live = c.listed
			files := s.files()
			files[indexName] = wrong.index(c.count)
			caveat := fmt.Sprintf("counts %d revisions, but %d were found", c.count, len(c.listed))
			files.readAsDir(t, Options{}).require(t, s.messages(s.live...), 9, caveat)
			files.readAsTar(t, Options{}).require(t, s.messages(s.live...), 9, caveat)
		})
	}
}

func TestStaleIndexStillSuppliesItsDeletions(t *testing.T) {
	for name, blocks := range map[string][][]record{
		"in the same block": {{put(1, "a"), put(2, "b"), put(3, "c"), put(4, "b"), removal(3)}},
		"in a new block":    {{put(1, "a"), put(2, "b"), put(3, "c")}, {put(4, "b"), removal(3)}},
	} {
		t.Run(name, func(t *testing.T) {
			earlier := sample{blocks: [][]record{blocks[0][:3]}, live: []uint64{2, 3}}
			s := sample{config: streamConfig{Depth: 1}, blocks: blocks}
			files := s.files()
			files.readAsDir(t, Options{}).require(t, s.messages(1, 4), 4, noCleanStop)
			files[indexName] = earlier.index(2)
			files.readAsDir(t, Options{}).require(t, s.messages(4), 4, noCleanStop)
		})
	}
}

func TestPurgedMessageProvesThatOlderOnesOfItsKeyAreGone(t *testing.T) {
	for name, c := range map[string]struct {
		denyDelete, allowTTL bool
		second               record
		live                 []uint64
	}{
		"purged":               {true, true, put(2, "a"), []uint64{3}},
		"may have expired":     {true, true, put(2, "a", "Nats-TTL: 1s"), []uint64{1, 3}},
		"TTL is ignored":       {true, false, put(2, "a", "Nats-TTL: 1s"), []uint64{3}},
		"may be deleted alone": {false, true, put(2, "a"), []uint64{1, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			s := sample{config: streamConfig{Depth: 5, DenyDelete: c.denyDelete, AllowMsgTTL: c.allowTTL}}
			s.blocks = [][]record{{put(1, "a"), c.second, removal(2), put(3, "a")}}
			s.files().readAsDir(t, Options{}).require(t, s.messages(c.live...), 3, noCleanStop)
		})
	}
}

// Shortening the history removes messages without a record, so the earlier index still looks current.
func TestShortenedHistoryOverridesTheIndex(t *testing.T) {
	s := newSample()
	s.config.Depth = 1
	s.stopped().readAsDir(t, Options{}).require(t, s.messages(5, 6, 8, 9), 9, noCleanStop)
	s.stopped().readAsTar(t, Options{}).require(t, s.messages(5, 6, 8, 9), 9, "")
}

func TestInterruptedPurgeCountsOnceItHasItsBlock(t *testing.T) {
	s := newSample()
	dir := s.stopped().dir(t)
	require.NoError(t, os.Mkdir(filepath.Join(dir, purgedDir), 0o777))
	writeFile(t, dir, purgedDir+"/._4.blk", []byte("attributes of macOS"))
	readDir(t, dir).require(t, s.messages(s.live...), 9, "")

	writeFile(t, dir, purgedDir+"/4.blk", encodeBlock(4, removal(9)))
	readDir(t, dir).require(t, nil, 9, noCleanStop)
	require.NoError(t, os.Rename(filepath.Join(dir, messagesDir), filepath.Join(dir, "__msgs__")))
	readDir(t, dir).require(t, nil, 9, noCleanStop)
}

func TestBatchWithoutItsCommitIsIgnored(t *testing.T) {
	const x, y, commit = "Nats-Batch-Id: x", "Nats-Batch-Id: y", "Nats-Batch-Commit: 1"
	start := []record{put(1, "a", x), put(2, "b", x, commit), put(3, "a", y), removal(1), put(4, "c", y)}
	for name, c := range map[string]struct {
		allowAtomic bool
		end         []record
		live        []uint64
		last        uint64
		caveat      string
	}{
		"interrupted":             {true, nil, []uint64{1, 2}, 4, "revisions 3 to 4 are an atomic batch"},
		"committed":               {true, []record{put(5, "d", y, commit)}, []uint64{2, 3, 4, 5}, 5, noCleanStop},
		"followed by a message":   {true, []record{put(5, "d")}, []uint64{2, 3, 4, 5}, 5, noCleanStop},
		"its commit was removed":  {true, []record{removal(5)}, []uint64{2, 3, 4}, 5, noCleanStop},
		"the stream has no batch": {false, nil, []uint64{2, 3, 4}, 4, noCleanStop},
	} {
		t.Run(name, func(t *testing.T) {
			s := sample{config: streamConfig{Depth: 1, AllowAtomic: c.allowAtomic}, blocks: [][]record{slices.Concat(start, c.end)}}
			s.files().readAsDir(t, Options{}).require(t, s.messages(c.live...), c.last, c.caveat)
		})
	}
	t.Run("a current index lists it", func(t *testing.T) {
		s := sample{config: streamConfig{Depth: 1, AllowAtomic: true}, blocks: [][]record{start}, live: []uint64{2, 3, 4}}
		s.stopped().readAsDir(t, Options{}).require(t, s.messages(s.live...), 4, "")
	})
}

func TestConfigurationMustMatchItsChecksumIfThereIsOne(t *testing.T) {
	s := newSample()
	files := s.stopped()
	files[metaName] = append(files[metaName], '\n')
	files.readAsDir(t, Options{}).requireCorrupt(t, metaName)
	delete(files, metaSumName)
	files.readAsDir(t, Options{}).require(t, s.messages(s.live...), 9, "")
}

func TestStagedConfigurationCountsOnceItsChecksumIsWritten(t *testing.T) {
	s := newSample()
	files := s.stopped()
	committed := files[metaName]
	files[stagedMetaName] = []byte(`{"name":"KV_other"}`)
	files.readAsDir(t, Options{}).require(t, s.messages(s.live...), 9, "")

	files[metaName] = files[stagedMetaName]
	files.readAsDir(t, Options{}).requireCorrupt(t, metaName)

	files[stagedMetaName] = committed
	files.readAsDir(t, Options{}).require(t, s.messages(s.live...), 9, "")
}

func TestEncryptedStreamIsRefused(t *testing.T) {
	files := streamFiles{metaName: []byte("\x93\x11 not JSON"), metaKeyName: []byte("key")}
	require.ErrorIs(t, files.readAsDir(t, Options{}).err, ErrEncrypted)
}

func TestChangeBetweenPassesIsAnError(t *testing.T) {
	files := newSample().stopped()
	for name, change := range map[string]func(dir string) error{
		"append": func(dir string) error {
			return os.WriteFile(filepath.Join(dir, blockName(3)), slices.Concat(files[blockName(3)], encodeBlock(3, put(10, "a"))), 0o666)
		},
		"new block":     func(dir string) error { return os.WriteFile(filepath.Join(dir, blockName(4)), nil, 0o666) },
		"removed block": func(dir string) error { return os.Remove(filepath.Join(dir, blockName(1))) },
		"removed index": func(dir string) error { return os.Remove(filepath.Join(dir, indexName)) },
		"truncation":    func(dir string) error { return os.Truncate(filepath.Join(dir, blockName(2)), 30) },
		"same size": func(dir string) error {
			return os.Chtimes(filepath.Join(dir, blockName(1)), time.Time{}, time.Unix(1e9, 0))
		},
		"no stream": os.RemoveAll,
	} {
		t.Run(name, func(t *testing.T) {
			dir := files.dir(t)
			r, err := openDir(t, dir, Options{})
			require.NoError(t, err)
			require.NoError(t, change(dir))
			require.ErrorIs(t, readAll(r, nil).err, ErrChanged)
		})
	}
}

func TestWantsSelectsLikeAFilter(t *testing.T) {
	s := newSample()
	stale := s.files()
	stale[indexName] = sample{blocks: s.blocks[:2], live: []uint64{3, 4, 5, 6, 7}}.index(5)
	for name, files := range map[string]streamFiles{"current index": s.stopped(), "stale index": stale, "no index": s.files()} {
		for _, read := range []func(testing.TB, Options) reading{files.readAsDir, files.readAsTar} {
			all := read(t, Options{})
			require.Equal(t, s.messages(s.live...), all.messages, name)
			for keys := range 1 << 5 { // all subsets of a to e
				wants := func(subject string) bool { return keys>>(subject[len(subject)-1]-'a')&1 == 1 }
				var want []Message
				for _, m := range all.messages {
					if wants(m.Subject) {
						want = append(want, m)
					}
				}
				read(t, Options{Wants: wants}).require(t, want, all.last, all.caveats)
			}
		}
	}
}

func TestWantsIsIgnoredIfTheClockWasSetBack(t *testing.T) {
	first, second := put(1, "a"), put(2, "b")
	second.Time = first.Time - 1
	files := sample{blocks: [][]record{{first, second}}}.files()
	read := files.readAsDir(t, Options{Wants: func(subject string) bool { return subject == second.Subject }})
	read.require(t, []Message{first.Message, second.Message}, 2, "clean stop")
}

func TestEmptyInnerBlockIsNamed(t *testing.T) {
	first, last := put(1, "a"), put(3, "b")
	files := sample{blocks: [][]record{{first}, {}, {last}}}.files()
	files.readAsDir(t, Options{}).require(t, []Message{first.Message, last.Message}, 3, "the blocks [2] are empty")
}

// allocated returns how many bytes the process allocates during f.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestStatedLengthsAllocateNothing(t *testing.T) {
	const huge = math.MaxInt64
	s := newSample()
	block := s.files()[blockName(1)]
	withLength := func(block []byte, at int, length uint32) []byte {
		block = bytes.Clone(block)
		binary.LittleEndian.PutUint32(block[at:], length)
		return block
	}
	withHeaders := put(1, "a", "A: 1")
	index := func(rest []byte, numbers ...uint64) []byte {
		return withChecksum(append(appendNumbers([]byte{11, 1, 0, 0, 0, 0, 0, 0}, numbers...), rest...))
	}
	for name, c := range map[string]struct {
		file    string
		content []byte
		isValid bool
	}{
		"record":             {blockName(1), withLength(block, 0, math.MaxInt32), false},
		"plausible record":   {blockName(1), withLength(block, 0, maxRecord), false},
		"headers":            {blockName(1), withLength(encodeBlock(1, withHeaders), recordHeaderSize+len(withHeaders.Subject), math.MaxUint32), false},
		"original size":      {blockName(1), append(appendNumbers([]byte(compressedMagic), huge), compressBlock(block)[len(compressedMagic)+2:]...), true},
		"number of subjects": {indexName, index(nil, huge), true},
		"subject":            {indexName, index(nil, 1, huge), true},
		"number of blocks":   {indexName, index(nil, 0, huge), true},
		"number of nodes":    {indexName, index([]byte{setMagic, 2, 255, 255, 255, 255, 255, 255, 255, 255}, 0, 1, 1, 0, 1, 0, huge, 0, huge), true},
		"deleted in a block": {"msgs/1.idx", appendNumbers([]byte{setMagic, 1}, 0, 0, 1, 0, huge, 0, huge, 0, 0, 0, 0, 0, 0, 0, 0), true},
	} {
		t.Run(name, func(t *testing.T) {
			files := s.files()
			files[c.file] = c.content
			dir := files.dir(t)
			var got reading
			require.Less(t, allocated(func() { got = readDir(t, dir) }), uint64(maxRecord/2))
			if c.isValid {
				got.require(t, s.messages(s.live...), 9, noCleanStop)
			} else {
				got.requireCorrupt(t, c.file)
			}
		})
	}
}

func TestOversizedFileIsNotRead(t *testing.T) {
	for _, name := range []string{metaName, metaSumName, blockName(1), indexName} {
		dir := newSample().stopped().dir(t)
		require.NoError(t, os.Truncate(filepath.Join(dir, name), maxBlock+1))
		require.Less(t, allocated(func() { readDir(t, dir).requireCorrupt(t, name) }), uint64(maxRecord/2), name)
	}
}

func TestDecompressionStopsAtTheLimitOfABlock(t *testing.T) {
	testsize.SkipIfShort(t, "the race detector multiplies its memory")
	const part = 1 << 20
	stream := compress(make([]byte, part))
	parts := strings.Repeat(string(stream), 100*maxBlock/part) // streams can be concatenated
	files := newSample().files()
	files[blockName(1)] = slices.Concat([]byte(compressedMagic+"\x00"+parts), make([]byte, checksumSize))
	dir := files.dir(t)
	var got reading
	require.Less(t, allocated(func() { got = readDir(t, dir) }), uint64(8*maxBlock))
	got.requireCorrupt(t, blockName(1))
	require.ErrorContains(t, got.err, "which is the limit")
}
