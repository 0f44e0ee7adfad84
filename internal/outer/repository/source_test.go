package repository

import (
	"bytes"
	"hash/crc32"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestKnownTrustsOnlyBytesThatCannotHaveChanged(t *testing.T) {
	const saved = "12345"
	for name, c := range map[string]struct {
		wasSealed, wasStale bool
		session, file       string
		now                 format.Segment
		isKnown             bool
	}{
		"sealed before":              {wasSealed: true, now: format.Segment{Index: 3, Size: 5}, isKnown: true},
		"sealed with another size":   {wasSealed: true, session: "same", file: "123456", now: format.Segment{Index: 5, Size: 6}},
		"sealed at the saved end":    {session: "same", now: format.Segment{Index: 5, Size: 9}, isKnown: true},
		"sealed before that end":     {session: "same", now: format.Segment{Index: 4, Size: 9}},
		"the same session is unread": {session: "same", isKnown: true},
		"continued after a restart":  {session: "other", file: "123456", isKnown: true},
		"shortened by a restart":     {session: "other", file: "1234"},
		"changed by a restart":       {session: "other", file: "1234x6"},
		"changed while it was stale": {session: "same", file: "1234x6", wasStale: true},
	} {
		have := &segment{size: int64(len(saved)), sum: crc32.Checksum([]byte(saved), castagnoli), sealed: c.wasSealed}
		a := &attempt{Writer: &Writer{session: "same", state: newState(chain{})}}
		a.state.buckets["shop"] = &bucket{segments: map[segmentID]*segment{idOf(c.now): have}}
		if c.wasStale {
			a.state.head.stale = []Stale{{Bucket: "shop"}}
		}
		var want int64
		if c.isKnown {
			want = have.size
		}
		assert.Equal(t, want, a.known(c.session, "shop", c.now, strings.NewReader(c.file)), name)
	}
}

func TestAStoppedDatabaseWithAShortenedSegmentIsAnotherOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, true)
		f.useLongSegments()
		f.put("shop", "tea", "1")
		older := f.disk.Strict()
		f.saveChain("2")
		f.mounted.FS = older
		assert.ErrorIs(f, f.save().Warning, ErrReplaced)
		assert.Equal(f, "1", f.value(newest, "shop", "tea"))
	})
}

func TestCorruptionInAnyPartOfASegmentIsNotSaved(t *testing.T) {
	flipAt := func(data []byte, at int64) []byte {
		data[at] ^= 1
		return data
	}
	for name, spoil := range map[string]func(data []byte, s format.Segment) []byte{
		"header":   func(data []byte, _ format.Segment) []byte { return flipAt(data, 0) },
		"frame":    func(data []byte, s format.Segment) []byte { return flipAt(data, s.Index-1) },
		"index":    func(data []byte, s format.Segment) []byte { return flipAt(data, s.Size-1) },
		"no index": func(data []byte, s format.Segment) []byte { return data[:s.Index] },
		"no frames": func(data []byte, s format.Segment) []byte {
			_, length, err := format.ReadHeader(&format.Reader{File: bytes.NewReader(data), Size: s.Size})
			assert.NoError(t, err)
			return data[:length]
		},
	} {
		inProcess(t, func(f *fixture) {
			f.saveChain("good")
			for _, key := range []string{"coffee", "milk", "sugar"} { // each gets a segment
				f.put("shop", key, strings.Repeat("x", 4096))
			}
			var path string
			f.alterBucket("shop", func(b *disk.BucketFiles) {
				part := &b.Parts[1]
				path = part.Path
				data, err := f.disk.ReadFile(path)
				assert.NoError(f, err)
				part.File = bytes.NewReader(spoil(data, b.Manifest.Segments[1]))
			})
			_, err := f.trySave()
			assert.ErrorIs(f, err, ErrPartial, name)
			assert.ErrorIs(f, err, kv.ErrCorrupt, name)
			assert.ErrorContains(f, err, path, name)
			assert.Equal(f, "good", f.value(newest, "shop", "tea"), name)
		})
	}
}

// rot writes a value and corrupts it.
func (f *fixture) rot(bucket string) (repair func()) {
	f.put(bucket, "k", "rotten")
	name := filesOf(f.disk, "-"+bucket+"/", ".seg")[0]
	edit(f, f.disk, name, flipIn("rotten"))
	return func() { edit(f, f.disk, name, flipIn("sotten")) }
}

func TestACorruptSegmentIsReadAgainOnlyForAReason(t *testing.T) {
	for name, reason := range map[string]func(f *fixture){
		"a heartbeat":               func(*fixture) { time.Sleep(maxHeartbeat) },
		"a restart of the database": func(f *fixture) { f.alterSnapshots(func(s *disk.Snapshot) { s.Session = "new" }) },
		"a remounted repository":    (*fixture).loseLock,
		"a deleted bucket":          func(f *fixture) { require.NoError(f, f.db.DeleteBucket(f.Context(), "bad")) },
	} {
		t.Run(name, func(t *testing.T) {
			inProcess(t, func(f *fixture) {
				f.alterSnapshots(func(s *disk.Snapshot) { s.Session = "" }) // as for a stopped database
				f.saveChain("1")
				repair := f.rot("bad")
				assert.Positive(f, f.saveWithStale().Bytes, "a point records the stale bucket")
				repair()
				assert.Zero(f, f.saveWithStale().Bytes)
				reason(f)
				f.save()
				assert.Empty(f, f.w.failures)
				assert.Empty(f, f.report().Spans[0].Held, "no chain has the only state of the bucket")
			})
		})
	}
}

func TestCorruptionThatNoPointRecordsIsReadAgain(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		repair := f.rot("bad")
		f.target.SetCapacity(0)
		_, err := f.trySave()
		require.ErrorIs(f, err, syscall.ENOSPC)
		f.target.SetCapacity(-1)
		repair()
		f.save()
		assert.Equal(f, "rotten", f.value(newest, "bad", "k"))
	})
}

func TestAnUnreadableManifestHidesNoDeletionOfAnotherBucket(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("orders", "a", "x")
		f.saveChain("1")
		require.NoError(f, f.db.DeleteBucket(f.Context(), "orders"))
		f.alterBucket("shop", withoutManifest)
		f.saveWithStale()
		assert.Equal(f, "1", f.value(newest, "shop", "tea"))
		assert.Contains(f, f.value(newest, "orders", "a"), "not found")
	})
}

func TestAFullCopyCarriesOverOnlyTheStateOfThePreviousPoint(t *testing.T) {
	lose := func(point int) func(*fixture) {
		return func(f *fixture) { require.NoError(f, f.target.Remove(filesOf(f.target, pointSuffix)[point])) }
	}
	for name, c := range map[string]struct {
		endChain func(*fixture)
		want     string
		isHeld   bool
	}{
		"the full copy is lost":      {lose(0), "not found", true},
		"the previous point is lost": {lose(2), "not found", true},
		"a new Writer finds the last point corrupt": {want: "second", endChain: func(f *fixture) {
			edit(f, f.target, filesOf(f.target, pointSuffix)[2], flipIn(magic))
			f.restartWriter()
		}},
		"the database is replaced": {want: "third", isHeld: true, endChain: func(f *fixture) {
			f.boot(crashfs.New())
			f.put("shop", "tea", "other")
		}},
	} {
		inProcess(t, func(f *fixture) {
			f.saveChain("first", "second", "third")
			c.endChain(f)
			f.alterBucket("shop", withoutSegments)
			f.saveWithStale()
			assert.Contains(f, f.value(newest, "shop", "tea"), c.want, name)
			assert.Equal(f, c.isHeld, f.lastFullCopy().heldBelow > 1, name)
		})
	}
}
