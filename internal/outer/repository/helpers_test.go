package repository

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const (
	dbDir   = "db"
	repoDir = "repo"
)

// A movableFS is a disk that a test can replace under a reader.
type movableFS struct{ vfs.FS }

// restoreTo unpacks a point into dbDir of a new disk.
func restoreTo(ctx context.Context, target vfs.FS, at time.Time) (*crashfs.FS, *Point, error) {
	p, err := open(ctx, target, repoDir, nil, at, nil)
	if err != nil {
		return nil, nil, err
	}
	disk, err := unpack(ctx, p)
	return disk, p, errors.Join(err, p.Close())
}

func unpack(ctx context.Context, p *Point) (*crashfs.FS, error) {
	disk := crashfs.New()
	return disk, filestore.Restore(ctx, p, dbDir, filestore.ToolOptions{FS: disk})
}

// allPoints returns the points of a repository in the order in which they were saved.
func allPoints(target vfs.FS) (all []entry, err error) {
	chains, err := findChains(target, repoDir)
	for _, c := range chains {
		points, err := c.points()
		if err != nil {
			return nil, err
		}
		all = append(all, points...)
	}
	return all, err
}

// A fixture is a database and its repository on simulated disks. Its tests run in a bubble.
type fixture struct {
	*testing.T
	disk    *crashfs.FS
	mounted *movableFS
	target  *crashfs.FS
	db      *kv.DB
	live    *kv.DB // nil if the Writer is in the process of db
	opts    Options
	w       *Writer

	dbOptions []kv.OpenOption // for the next boot
}

// newFixture starts a Writer, which sees the database from outside if live is set.
func newFixture(t *testing.T, live bool) *fixture {
	f := &fixture{T: t, target: crashfs.New(), mounted: new(movableFS), opts: Options{Keep: time.Hour, Every: time.Second}}
	f.boot(crashfs.New())
	if live {
		var err error
		f.live, err = kv.OpenReadOnly(dbDir, kv.FileSystem(f.mounted), kv.Live())
		require.NoError(t, err)
	}
	f.restartWriter()
	t.Cleanup(func() {
		require.NoError(t, f.w.Close())
		require.NoError(t, f.db.Close())
		if live {
			require.NoError(t, f.live.Close())
		}
		require.Empty(t, f.target.Unclosed())
		require.Empty(t, f.disk.Unclosed())
	})
	return f
}

// boot restarts the service on a disk.
func (f *fixture) boot(disk *crashfs.FS) {
	if f.db != nil {
		require.NoError(f, f.db.Close())
	}
	options := append([]kv.OpenOption{kv.FileSystem(disk), kv.SegmentSize(4096)}, f.dbOptions...)
	db, err := kv.Open(dbDir, options...)
	require.NoError(f, err)
	f.db = db
	f.disk = disk
	f.mounted.FS = disk
	if f.w != nil && f.live == nil {
		f.restartWriter()
	}
}

func (f *fixture) restartWriter() {
	if f.w != nil {
		require.NoError(f, f.w.Close())
	}
	source := f.db
	if f.live != nil {
		source = f.live
	}
	o := f.opts
	if o.fsys == nil {
		o.fsys = f.target
	}
	o.Renew = true // tests remove their repositories on purpose
	var err error
	f.w, err = OpenWriter(source, repoDir, o)
	require.NoError(f, err)
}

// put writes a key of a bucket, which it creates if necessary.
func (f *fixture) put(bucket, key, value string) {
	b, err := f.db.CreateBucket(f.Context(), kv.Config{Bucket: bucket})
	require.NoError(f, err)
	_, err = b.PutString(f.Context(), key, value)
	require.NoError(f, err)
}

// trySave saves a point a second later.
func (f *fixture) trySave() (Saved, error) {
	time.Sleep(time.Second)
	return f.w.Save(f.Context())
}

func (f *fixture) save() Saved {
	saved, err := f.trySave()
	require.NoError(f, err)
	return saved
}

// value returns a value at a time, or the text of the error.
func (f *fixture) value(at time.Time, bucket, key string) string {
	disk, _, err := restoreTo(f.Context(), f.target, at)
	if err != nil {
		return err.Error()
	}
	db, err := kv.OpenReadOnly(dbDir, kv.FileSystem(disk))
	require.NoError(f, err)
	defer db.Close()
	b, err := db.Bucket(f.Context(), bucket)
	if err != nil {
		return err.Error()
	}
	e, err := b.Get(f.Context(), key)
	if err != nil {
		return err.Error()
	}
	return string(e.Value)
}

// outlive keeps changing a bucket for several times Keep.
func (f *fixture) outlive(bucket string) {
	for i := range 8 {
		f.put(bucket, "clock", fmt.Sprint(i))
		time.Sleep(f.opts.Keep / 2)
		saved, _ := f.trySave()
		require.NotZero(f, saved.Time)
	}
}

func (f *fixture) report() *Report {
	r, err := verify(f.Context(), f.target, repoDir, nil, nil)
	require.NoError(f, err)
	return r
}

func (f *fixture) chains() []chain {
	chains, err := findChains(f.target, repoDir)
	require.NoError(f, err)
	return chains
}

// filesOf returns the files of a disk whose paths contain all parts.
func filesOf(disk *crashfs.FS, parts ...string) (names []string) {
	for _, file := range disk.Files() {
		matches := true
		for _, part := range parts {
			matches = matches && strings.Contains(filepath.ToSlash(file.Name), filepath.ToSlash(part))
		}
		if matches {
			names = append(names, file.Name)
		}
	}
	return names
}

// edit changes a file in place, so that open handles see the change.
func edit(t testing.TB, disk *crashfs.FS, name string, change func(data []byte)) {
	data, err := disk.ReadFile(name)
	require.NoError(t, err)
	change(data)
	f, err := disk.OpenWrite(name)
	require.NoError(t, err)
	_, err = f.WriteAt(data, 0)
	require.NoError(t, errors.Join(err, f.Close()))
}

func usedBytes(disk *crashfs.FS) (n int64) {
	for _, file := range disk.Files() {
		n += file.Size
	}
	return n
}
