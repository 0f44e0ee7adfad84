package filestore_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A sound is an intact directory whose copies are damaged, with everything known about it.
type sound struct {
	disk   *crashfs.FS
	files  []string
	want   map[string]state
	ever   map[string]store.Record // all records ever appended, by bucket and revision
	places []place
	active string // file name of the active segment
}

// A place is the position of a record, in a frame from begin to end.
type place struct {
	bucket, file string
	revision     uint64
	offset, size int64
	begin, end   int64
	compressed   bool
}

func key(bucket string, revision uint64) string { return fmt.Sprint(bucket, " ", revision) }

// newSound returns a directory as after a crash. One bucket has sealed and compacted segments,
// another one an active segment.
func newSound(t *testing.T) *sound { return newSoundWith(t, false) }

// newSoundWith is like newSound. With compress, the longer values are compressed.
func newSoundWith(t *testing.T, compress bool) *sound {
	x := &sound{ever: map[string]store.Record{}}
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk})
		b.compress(compress)
		record := func(size int) store.Record {
			if compress {
				size += size / 2
			}
			rec := b.record(size)
			x.ever[key("b", rec.Revision)] = rec
			return rec
		}
		for i := range uint64(26) {
			require.NoError(t, b.try([]store.Record{record(30)}, max(i, 8)-8))
			synctest.Wait()
		}
		b.reopen()
		log := create(t, b.backend, "Log")
		setCompression(log, compress)
		for i := range uint64(4) {
			batch := []store.Record{record(20), record(int(i)), record(30)}
			for i, rec := range batch {
				delete(x.ever, key("b", rec.Revision))
				x.ever[key("Log", rec.Revision)] = batch[i]
			}
			require.NoError(t, log.Append(batch, []uint64{batch[0].Revision - 3, batch[1].Revision}))
			log.Publish()
			synctest.Wait() // compaction and the next segment would change the files
		}
		x.disk = disk.Everything()
	})
	for _, f := range x.disk.Files() {
		if strings.HasSuffix(f.Name, ".seg") && !x.locate(t, f.Name) {
			continue // the next segment, which does not matter yet
		}
		if strings.HasPrefix(filepath.ToSlash(f.Name), "db/.reserve") {
			continue // its bytes do not matter
		}
		x.files = append(x.files, f.Name)
	}
	x.want = mustRead(t, "db", filestore.Options{FS: x.disk.Everything()})
	require.Len(t, x.want["b"].Records, 9)
	require.Len(t, x.want["Log"].Records, 5, "12 records were appended")
	require.Equal(t, compress, slices.ContainsFunc(x.places, func(p place) bool { return p.compressed }))
	return x
}

// locate adds the positions of the records of a segment, and reports whether it has any.
func (x *sound) locate(t testing.TB, file string) (any bool) {
	data, err := x.disk.ReadFile(file)
	require.NoError(t, err)
	r := &format.Reader{Name: file, File: bytes.NewReader(data), Size: int64(len(data))}
	h, start, err := format.ReadHeader(r)
	require.NoError(t, err)
	for frames := (&format.Scanner{Reader: r, Salt: h.Salt, At: start}); ; {
		at := frames.At
		frame, err := frames.Next()
		if err == io.EOF {
			if any && len(bytes.Trim(data[at:], "\x00")) == 0 { // no index
				x.active = file
			}
			return any
		}
		require.NoError(t, err)
		any = true
		for _, e := range frame.Entries {
			x.places = append(x.places, place{h.Bucket, file, e.Revision, e.Offset, e.Size(), at, frames.At, e.CompressedSize > 0})
		}
	}
}

// A change is damage to a file: a range of bytes changes.
type change struct {
	what     string
	file     string
	from, to int64
	data     []byte // nil if the file is removed
}

func (c *change) apply(t testing.TB, x *sound) *crashfs.FS {
	disk := x.disk.Everything()
	if c.data == nil {
		require.NoError(t, disk.Remove(c.file))
	} else {
		require.NoError(t, disk.WriteFile(c.file, c.data))
	}
	return disk
}

// TestDamage flips each bit of a directory, truncates each file to each length, extends it and
// removes it. Open returns an error or the original state, Verify reports the damage, and Repair
// saves the other records. Without -crash.all it tries one bit of some bytes.
func TestDamage(t *testing.T) {
	t.Parallel()
	x := newSound(t)
	// The progress file is only for readers of an open directory.
	x.damageEach(t, func(file string) bool { return filepath.Base(file) != ".progress" })
}

// TestDamageWithCompression is like TestDamage, for the files that compression changes.
func TestDamageWithCompression(t *testing.T) {
	t.Parallel()
	x := newSoundWith(t, true)
	x.damageEach(t, func(file string) bool { return filepath.Dir(file) != "db" })
}

// damageEach damages the selected files, one change at a time.
func (x *sound) damageEach(t *testing.T, selected func(file string) bool) {
	for _, file := range x.files {
		if !selected(file) {
			continue
		}
		data, err := x.disk.ReadFile(file)
		require.NoError(t, err)
		size := int64(len(data))
		t.Run(filepath.ToSlash(file), func(t *testing.T) {
			t.Parallel()
			x.check(t, &change{"removed", file, 0, size, nil}, true)
			for _, more := range []string{"\x00", "x", strings.Repeat("more", 100)} {
				x.check(t, &change{fmt.Sprintf("extended by %d bytes", len(more)), file, size, size + int64(len(more)), append(bytes.Clone(data), more...)}, true)
			}
			if filepath.ToSlash(file) == "db/REVKV" {
				size = int64(bytes.IndexByte(data, '\n') + 2) // readers ignore the rest
			}
			for at := int64(0); at < size; at += int64(stride(7)) {
				x.check(t, &change{fmt.Sprintf("cut at byte %d of %d", at, size), file, at, size, data[:at:at]}, at%8 == 0)
				bitStride := min(stride(8), 8)
				for bit := int(at) % bitStride; bit < 8; bit += bitStride {
					flipped := bytes.Clone(data)
					flipped[at] ^= 1 << bit
					x.check(t, &change{fmt.Sprintf("bit %d of byte %d of %d", bit, at, size), file, at, at + 1, flipped}, bit == int(at)%8)
				}
			}
		})
	}
}

// check opens and verifies the changed directory. If repair is true, it also repairs it.
func (x *sound) check(t *testing.T, c *change, repair bool) {
	t.Helper()
	disk := c.apply(t, x)
	got, openErr := read("db", filestore.Options{FS: disk, ReadOnly: true})
	report, err := filestore.Verify(t.Context(), "db", filestore.ToolOptions{FS: disk})
	if err != nil { // the marker
		require.True(t, errors.Is(err, store.ErrNoDatabase) || errors.Is(err, store.ErrFormatVersion), "%s: %v", c.what, err)
		require.Error(t, openErr, c.what)
	} else if openErr != nil {
		require.True(t, errors.Is(openErr, store.ErrCorrupt) || errors.Is(openErr, store.ErrFormatVersion), "%s: %v", c.what, openErr)
		require.Error(t, report.Err(), "%s: %v", c.what, openErr)
		require.Equal(t, filepath.Clean(c.file), filepath.Clean(report.Damage[0].File), c.what)
	} else if len(report.TornTails) == 0 && !x.endsWell(c) {
		require.Equal(t, x.want, got, c.what)
		require.True(t, report.Err() != nil || filepath.Base(c.file) == "REVKV", c.what)
	} else {
		x.requireRest(t, c, nil, got)
	}
	if !repair {
		return
	}
	report, err = filestore.Repair(t.Context(), "db", "new", filestore.ToolOptions{FS: disk})
	require.NoError(t, err, c.what)
	x.requireRest(t, c, report, mustRead(t, "new", filestore.Options{FS: disk}))
	written, err := read("db", filestore.Options{FS: disk})
	require.Equal(t, openErr == nil, err == nil, "%s: %v", c.what, err)
	require.Equal(t, got, written, c.what)
	require.Empty(t, disk.Unclosed(), c.what)
}

// endsWell reports whether the active segment ends after a frame, possibly with zeros. Then lost
// frames after it cannot be detected.
func (x *sound) endsWell(c *change) bool {
	return slices.ContainsFunc(x.places, func(p place) bool {
		return p.file == c.file && c.file == x.active && slices.ContainsFunc([]int64{p.begin, p.end}, func(end int64) bool {
			return int64(len(c.data)) >= end && c.from >= end && len(bytes.Trim(c.data[end:], "\x00")) == 0
		})
	})
}

// requireRest requires all records except those that the change hits. Without an index, a damaged
// frame can also lose the records after it. The report lists the lost records.
func (x *sound) requireRest(t *testing.T, c *change, report *filestore.Report, got map[string]state) {
	t.Helper()
	indexed := c.file != x.active && c.to <= c.from+1 && filepath.Base(c.file) != "MANIFEST"
	for _, p := range x.places {
		rec := x.ever[key(p.bucket, p.revision)]
		kept := slices.ContainsFunc(x.want[p.bucket].Records, func(r store.Record) bool { return r.Revision == p.revision })
		i := slices.IndexFunc(got[p.bucket].Records, func(r store.Record) bool { return r.Revision == p.revision })
		switch {
		case i >= 0:
			require.Equal(t, rec, got[p.bucket].Records[i], c.what)
			require.True(t, kept || !indexed, "%s: revision %d was trimmed", c.what, p.revision)
		case kept:
			from, to := p.begin, p.end
			if indexed {
				from, to = p.offset, p.offset+p.size
			}
			hit := c.file == p.file && c.from < to && from < c.to
			require.True(t, hit, "%s: revision %d of %s is lost", c.what, p.revision, p.bucket)
			if report != nil && len(report.TornTails) == 0 && !x.endsWell(c) {
				require.True(t, slices.ContainsFunc(report.Damage, func(d filestore.Damage) bool {
					return slices.ContainsFunc(d.Lost, func(r filestore.Revisions) bool { return r.First <= p.revision && p.revision <= r.Last })
				}), "%s: revision %d of %s is lost, and the report does not say so: %v", c.what, p.revision, p.bucket, report)
			}
		}
	}
}
