package proof

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/store/storetest"
)

// TestCopies runs random operations on a database that is replaced by a copy at each reopen. The
// copies must answer like the model. Every second run has compression.
func TestCopies(t *testing.T) {
	const copyEvery = 20 // operations
	methods := map[string]func(t testing.TB, compress bool) kvtest.Place{
		"export and import":  copyByExport,
		"backup and restore": copyByBackup,
		"repair":             copyByRepair,
	}
	for name, open := range methods {
		t.Run(name, func(t *testing.T) {
			for i := range max(*runs/10, 1) {
				seed := *seed + uint64(i)
				compress := i%2 == 1
				ops := randomOps(seed, 100, Profile{Evict: evictsAt(seed), Values: i % 2 * largeValues})
				reopen := kvtest.Op{Do: "reopen", For: time.Duration(i%3) * time.Second}
				for at := copyEvery; at < len(ops); at += copyEvery {
					ops = slices.Insert(ops, at, reopen)
				}
				requireLikeModel(t, seed, func(t testing.TB) kvtest.Place { return open(t, compress) }, ops)
			}
		})
	}
}

// A copier saves its database before each reopen.
type copier struct {
	filePlace
	save func(db *kv.DB)
}

func (p copier) Do(op kvtest.Op) string {
	if op.Do == "reopen" {
		p.save(p.DB())
	}
	return p.filePlace.Do(op)
}

// copyByExport exports all buckets, and imports them into each kind of store in turn.
func copyByExport(t testing.TB, compress bool) kvtest.Place {
	var exports []*bytes.Buffer
	save := func(db *kv.DB) {
		names, err := db.BucketNames(t.Context())
		require.NoError(t, err)
		exports = nil
		for _, name := range names {
			b, err := db.Bucket(t.Context(), name)
			require.NoError(t, err)
			export := new(bytes.Buffer)
			require.NoError(t, b.Export(t.Context(), export))
			exports = append(exports, export)
		}
	}
	stores := []func() (*kv.DB, error){
		func() (*kv.DB, error) { return kv.New(), nil },
		func() (*kv.DB, error) { return kv.Open("db", kv.FileSystem(crashfs.New())) },
		func() (*kv.DB, error) { return kv.OpenBackend(storetest.NewDisk().MustOpen()) },
	}
	opened := 0
	open := func() (*kv.DB, error) {
		db, err := stores[opened%len(stores)]()
		require.NoError(t, err)
		opened++
		for _, export := range exports {
			_, err := db.Import(t.Context(), export)
			require.NoError(t, err)
		}
		return db, nil
	}
	return copier{filePlace{openEngine(t, open), compress}, save}
}

// copyByBackup restores a backup on a new disk.
func copyByBackup(t testing.TB, compress bool) kvtest.Place {
	var archive bytes.Buffer
	save := func(db *kv.DB) { require.NoError(t, db.Backup(t.Context(), &archive)) }
	open := func() (*kv.DB, error) {
		disk := crashfs.New()
		if archive.Len() > 0 {
			err := filestore.Restore(t.Context(), &archive, "db", filestore.ToolOptions{FS: disk})
			require.NoError(t, err)
		}
		return kv.Open("db", kv.FileSystem(disk), kv.SegmentSize(minSegmentSize))
	}
	return copier{filePlace{openEngine(t, open), compress}, save}
}

// copyByRepair repairs the intact directory into a new one.
func copyByRepair(t testing.TB, compress bool) kvtest.Place {
	disk := crashfs.New()
	generation := 0
	open := func() (*kv.DB, error) {
		previous := fmt.Sprint("db", generation)
		generation++
		dir := fmt.Sprint("db", generation)
		if generation > 1 {
			report, err := filestore.Repair(t.Context(), previous, dir, filestore.ToolOptions{FS: disk})
			require.NoError(t, err)
			require.NoError(t, report.Err())
		}
		return kv.Open(dir, kv.FileSystem(disk), kv.SegmentSize(minSegmentSize))
	}
	return filePlace{openEngine(t, open), compress}
}
