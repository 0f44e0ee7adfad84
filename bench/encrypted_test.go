package bench

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/kvbackup"
)

// BenchmarkEncrypted reports the CPU time of engines with and without a key, in the page cache.
func BenchmarkEncrypted(b *testing.B) {
	data := newDataset(size(200_000))
	warmUp, ops := size(50_000), size(200_000)
	each(b, []string{"kv", "kv-encrypted", "badger", "badger-encrypted"}, func(b *testing.B, engine string) {
		t := openFiles(b, engine, data)
		require.NoError(b, t.reopen(t.options))
		measure := func(name string, work func(*trial, *worker) error) {
			b.Run(name, func(b *testing.B) {
				require.NoError(b, t.share(1, warmUp, work))
				runtime.GC()
				began := cpuTime()
				for b.Loop() {
					require.NoError(b, t.share(1, ops, work))
				}
				b.ReportMetric(float64(cpuTime()-began)/float64(b.N*ops), "ns/op")
			})
		}
		measure("Get", (*trial).gets)
		measure("Put", (*trial).puts)
		require.NoError(b, t.finish())
	})
}

// BenchmarkKeyCost reports by which factor a key multiplies revkv's CPU time. It alternates between
// two databases, and takes the median of the ratios, so that the load of the machine affects both.
func BenchmarkKeyCost(b *testing.B) {
	pairs := max(size(7), 2) // in each iteration, because a single ratio is mostly noise
	data := newDataset(size(200_000))
	trials := [2]*trial{openFiles(b, "kv", data), openFiles(b, "kv-encrypted", data)}
	compare := func(name string, job func(*trial) error) {
		b.Run("engine=kv/"+name, func(b *testing.B) {
			var ratios []float64
			for b.Loop() {
				for range pairs {
					var spent [2]time.Duration
					for turn := range trials {
						i := (turn + len(ratios)) % len(trials)
						runtime.GC()
						began := cpuTime()
						require.NoError(b, job(trials[i]))
						spent[i] = max(cpuTime()-began, 1)
					}
					ratios = append(ratios, float64(spent[1])/float64(spent[0]))
				}
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "encrypted/plain")
			b.ReportMetric(0, "ns/op")
		})
	}
	whileOpen := func(sync syncPolicy, comparisons func()) {
		for _, t := range trials {
			require.NoError(b, t.reopen(options{dir: t.options.dir, sync: sync, writers: 1}))
			require.NoError(b, t.scan()) // it builds the ordered index
		}
		comparisons()
		require.NoError(b, errors.Join(trials[0].finish(), trials[1].finish()))
	}
	scratch := b.TempDir()

	compare("Open", func(t *trial) error { return errors.Join(t.reopen(t.options), t.verify(0), t.close()) })
	whileOpen(syncNever, func() {
		compare("Get", func(t *trial) error { return t.share(1, size(20_000), (*trial).gets) })
		compare("Scan", (*trial).scan)
		compare("Archive", func(t *trial) error { return writeArchive(b.Context(), t.engine.(*kvEngine), scratch) })
		compare("ArchiveToNowhere", func(t *trial) error { return t.engine.(*kvEngine).db.Backup(b.Context(), io.Discard) })
		compare("FullPoint", func(t *trial) error { return saveFullPoint(t.engine.(*kvEngine), scratch) })
		compare("Put", func(t *trial) error { return t.share(1, size(20_000), (*trial).puts) })
	})
	whileOpen(syncAlways, func() {
		compare("SyncedPut", func(t *trial) error { return t.share(1, size(200), (*trial).puts) })
	})
}

func writeArchive(ctx context.Context, e *kvEngine, scratch string) error {
	file, err := os.Create(filepath.Join(scratch, "archive"))
	if err != nil {
		return err
	}
	return errors.Join(e.db.Backup(ctx, file), file.Sync(), file.Close(), os.Remove(file.Name()))
}

func saveFullPoint(e *kvEngine, scratch string) error {
	dir, err := os.MkdirTemp(scratch, "")
	if err != nil {
		return err
	}
	backup, err := kvbackup.Start(e.db, dir, kvbackup.Options{Keep: time.Hour, Every: time.Hour})
	if err != nil {
		return err
	}
	return errors.Join(backup.Close(), os.RemoveAll(dir))
}
