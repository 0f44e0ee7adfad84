package repository

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// saveThree saves three points, in which the tea costs 0, 1 and 2.
func (f *fixture) saveThree() (times []time.Time) {
	for i := range 3 {
		f.put("shop", "tea", fmt.Sprint(i))
		times = append(times, f.save().Time)
	}
	return times
}

func TestAPointIsTheArchiveOfItsMoment(t *testing.T) {
	inBothPlaces(t, func(f *fixture) {
		f.put(strings.Repeat("Long", 60), "k", "v")
		f.saveThree()
		var want bytes.Buffer
		require.NoError(f, f.db.Backup(f.Context(), &want))
		p, err := open(f.Context(), f.target, repoDir, nil, newest, nil)
		require.NoError(f, err)
		got, err := io.ReadAll(p)
		require.NoError(f, errors.Join(err, p.Close()))
		assert.Equal(f, want.Bytes(), got)
	})
}

func TestEveryFlippedBitIsReported(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveThree()
		damaged := *f
		for i, name := range filesOf(f.target, pointSuffix) {
			data, err := f.target.ReadFile(name)
			require.NoError(f, err)
			for bit := 0; bit < 8*len(data); bit += testsize.Pick(7, 1) {
				damaged.target = f.target.Everything()
				edit(f, damaged.target, name, func(data []byte) { data[bit/8] ^= 1 << (bit % 8) })
				_, err := open(f.Context(), damaged.target, repoDir, nil, newest, nil)
				require.ErrorIs(f, err, kv.ErrCorrupt, "bit %d of %s", bit, name)
				report := damaged.report()
				require.Len(f, report.Damage, 1)
				require.ErrorContains(f, report.Damage[0], name)
				require.Equal(f, i > 0, len(report.Spans) == 1 && report.Spans[0].Points == i)
			}
		}
	})
}

func TestAZeroedLastFrameYieldsNoOlderValue(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveThree()
		last, err := f.w.state.chain.read(f.w.state.last)
		require.NoError(f, err)
		edit(f, f.target, last.path, func(data []byte) { clear(data[:last.dataSize()]) })
		assert.Contains(f, f.value(newest, "shop", "tea"), "corrupt")
	})
}

func TestAMissingPointIsNotSkipped(t *testing.T) {
	inProcess(t, func(f *fixture) {
		times := f.saveThree()
		require.NoError(f, f.target.Remove(filesOf(f.target, pointSuffix)[1]))
		assert.Equal(f, "0", f.value(times[0], "shop", "tea"))
		assert.Contains(f, f.value(times[1], "shop", "tea"), "found no file")
		assert.Contains(f, f.value(times[2], "shop", "tea"), "found no file")
		assert.Len(f, f.report().Damage, 1)
	})
}

func TestBothBranchesOfAForkCanBeRestored(t *testing.T) {
	inProcess(t, func(f *fixture) {
		times := f.saveThree()
		name := filesOf(f.target, pointSuffix)[2]
		data, err := f.target.ReadFile(name)
		require.NoError(f, err)
		require.NoError(f, f.target.Remove(name))
		f.restartWriter()
		for _, price := range []string{"3", "4"} {
			f.put("shop", "tea", price)
			f.save()
		}
		require.NoError(f, f.target.WriteFile(name, data))
		assert.Equal(f, "2", f.value(times[2], "shop", "tea"))
		assert.Equal(f, "4", f.value(newest, "shop", "tea"))
		assert.Empty(f, f.report().Damage)
	})
}

func TestTheReportShowsTheCoveredTime(t *testing.T) {
	inProcess(t, func(f *fixture) {
		assert.Equal(f, &Report{}, f.report())
		times := f.saveThree()
		time.Sleep(10 * time.Minute)
		last := f.save().Time
		span := Span{From: times[0], To: last, Points: 4, Gap: 10*time.Minute + time.Second}
		assert.Equal(f, &Report{Spans: []Span{span}, Newest: last, Bytes: usedBytes(f.target)}, f.report())
	})
}

func TestANewerFormatIsNeitherReadNorContinued(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveThree()
		require.NoError(f, f.target.WriteFile(filesOf(f.target, pointSuffix)[2], appendFooter(encoder("unknown"), crypt.PointVersion+1)))
		_, err := open(f.Context(), f.target, repoDir, nil, newest, nil)
		assert.ErrorIs(f, err, kv.ErrFormatVersion)
		_, err = verify(f.Context(), f.target, repoDir, nil, nil)
		assert.ErrorIs(f, err, kv.ErrFormatVersion)
		f.restartWriter()
		_, err = f.trySave()
		assert.ErrorIs(f, err, kv.ErrFormatVersion)
	})
}

// goldenDir is a repository of format version 1, which every later release must read.
const goldenDir = "testdata/v1"

func TestVersion1StaysReadable(t *testing.T) {
	report, err := Verify(t.Context(), goldenDir, nil, nil)
	require.NoError(t, err)
	require.Empty(t, report.Damage)
	require.Len(t, report.Spans, 1)
	assert.Equal(t, 3, report.Spans[0].Points)
	assert.Equal(t, "bad", report.Stale[0].Bucket)

	p, err := Open(t.Context(), goldenDir, nil, newest, nil)
	require.NoError(t, err)
	defer p.Close()
	disk, err := unpack(t.Context(), p)
	require.NoError(t, err)
	got, err := readModel(t.Context(), disk)
	require.NoError(t, err)
	assert.NoError(t, got.diff(model{
		"bad":  {depth: 1, newest: 1, keys: map[string][]modelEntry{"k.0": {{revision: 1, op: kv.Put, value: "good"}}}},
		"shop": {depth: 1, newest: 3, keys: map[string][]modelEntry{"k.0": {{revision: 3, op: kv.Put, value: "3"}}}},
	}))
}

// FuzzPoint replaces the bytes and the trailer of one point of the golden repository, and gives it
// a valid footer, so that the input gets past the checksum.
func FuzzPoint(f *testing.F) {
	paths, err := filepath.Glob(filepath.Join(goldenDir, "*", "*.p*"))
	require.NoError(f, err)
	require.Len(f, paths, 3)
	golden := crashfs.New()
	require.NoError(f, golden.MakeDir(repoDir))
	dir := filepath.Join(repoDir, filepath.Base(filepath.Dir(paths[0])))
	require.NoError(f, golden.MakeDir(dir))
	for i, path := range paths {
		file, err := os.ReadFile(path)
		require.NoError(f, err)
		require.NoError(f, golden.WriteFile(filepath.Join(dir, filepath.Base(path)), file))
		end := len(file) - footerLen
		start := end - int(binary.LittleEndian.Uint32(file[end:]))
		f.Add(uint8(i), file[:start], file[start:end])
		f.Add(uint8(i), file[:start], bytes.ReplaceAll(file[start:end], []byte("shop"), []byte("../x")))
		f.Add(uint8(i), file[:start], append(file[start:start+20:start+20], 0xff, 0xff, 0xff, 0x7f))
		f.Add(uint8(i+len(paths)), file, []byte{})
	}
	f.Fuzz(func(t *testing.T, which uint8, data, text []byte) {
		file := bytes.Clone(data)
		if raw := int(which)/len(paths)%2 == 1; !raw {
			file = append(file, appendFooter(resealManifests(bytes.Clone(text)), version)...)
		}
		target := golden.Everything()
		require.NoError(t, target.WriteFile(filepath.Join(dir, filepath.Base(paths[int(which)%len(paths)])), file))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		checkHostile(t, target)
		runtime.ReadMemStats(&after)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(16<<20+1000*len(file)))
	})
}

// resealManifests corrects the checksums of the manifests in a trailer, so that a fuzzer can change
// their names and sizes.
func resealManifests(text []byte) []byte {
	const firstLine = len("revkv 1 01234567\n")
	for rest := text; ; rest = rest[firstLine:] {
		i := bytes.Index(rest, []byte("revkv "))
		if i < 0 || len(rest) < i+firstLine {
			return text
		}
		rest = rest[i:]
		body := rest[firstLine:]
		body = body[:bytes.IndexByte(body, '\n')+1]
		sum, _ := checksum(bytes.NewReader(body), "", 0, int64(len(body)))
		copy(rest[len("revkv 1 "):], fmt.Sprintf("%08x", sum))
	}
}

// checkHostile requires that a repository is restored inside the target directory, or rejected.
func checkHostile(t *testing.T, target *crashfs.FS) {
	ctx := context.Background()
	isRejection := func(err error) bool { return errors.Is(err, kv.ErrCorrupt) || errors.Is(err, kv.ErrFormatVersion) }
	report, verifyErr := verify(ctx, target, repoDir, nil, nil)
	require.True(t, verifyErr == nil || isRejection(verifyErr), verifyErr)

	p, err := open(ctx, target, repoDir, nil, newest, nil)
	if err == nil {
		require.LessOrEqual(t, p.Size(), 100*usedBytes(target))
		disk := crashfs.New()
		disk.Before(func(c crashfs.Call) {
			inside := strings.HasPrefix(strings.TrimLeft(c.Name, `/\`), dbDir) && !strings.Contains(c.Name, "..")
			assert.True(t, inside || !c.Kind.Changes() || c.Kind == crashfs.SyncDir, c)
		})
		err = errors.Join(filestore.Restore(ctx, p, dbDir, filestore.ToolOptions{FS: disk}), p.Close())
	}
	if err != nil {
		require.True(t, isRejection(err), err)
		require.True(t, verifyErr != nil || len(report.Damage) > 0, "Verify misses %v", err)
	}
	require.Empty(t, target.Unclosed())
}
