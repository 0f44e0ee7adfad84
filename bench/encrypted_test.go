package bench

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/kvbackup"
)

// BenchmarkEncrypted reports CPU time with and without a key, for files in the page cache.
func BenchmarkEncrypted(b *testing.B) {
	data := newDataset(size(200_000))
	keys := len(data.keys)
	each(b, []string{"kv", "kv-encrypted", "badger", "badger-encrypted"}, func(b *testing.B, engine string) {
		t := openFiles(b, engine, data)
		cpuOf(b, "Open", 1, func() error { return errors.Join(t.reopen(t.options), t.verify(0), t.close()) })

		require.NoError(b, t.reopen(t.options))
		cpuOf(b, "Get", keys, func() error { return t.share(1, keys, (*trial).gets) })
		if e, ok := t.engine.(*kvEngine); ok {
			cpuOf(b, "Scan", keys, t.scan)
			measureBackups(b, e)
		}
		cpuOf(b, "Put", keys, func() error { return t.share(1, keys, (*trial).puts) })
		require.NoError(b, t.finish())

		require.NoError(b, t.reopen(options{dir: t.options.dir, sync: syncAlways, writers: 1}))
		synced := size(1000)
		cpuOf(b, "SyncedPut", synced, func() error { return t.share(1, synced, (*trial).puts) })
		require.NoError(b, t.finish())
	})
}

func measureBackups(b *testing.B, e *kvEngine) {
	target := filepath.Join(b.TempDir(), "backup")
	cpuOf(b, "ArchiveToNowhere", 1, func() error { return e.db.Backup(b.Context(), io.Discard) })
	cpuOf(b, "Archive", 1, func() error {
		file, err := os.Create(target)
		if err != nil {
			return err
		}
		return errors.Join(e.db.Backup(b.Context(), file), file.Sync(), file.Close(), os.Remove(target))
	})
	cpuOf(b, "FullPoint", 1, func() error {
		dir, err := os.MkdirTemp(filepath.Dir(target), "")
		if err != nil {
			return err
		}
		backup, err := kvbackup.Start(e.db, dir, kvbackup.Options{Keep: time.Hour, Every: time.Hour})
		if err != nil {
			return err
		}
		return errors.Join(backup.Close(), os.RemoveAll(dir))
	})
}

// cpuOf reports the CPU time for each operation of a job, after a warm-up.
func cpuOf(b *testing.B, name string, ops int, job func() error) {
	b.Run(name, func(b *testing.B) {
		require.NoError(b, job())
		runtime.GC()
		began := cpuTime()
		for b.Loop() {
			require.NoError(b, job())
		}
		b.ReportMetric(float64(cpuTime()-began)/float64(b.N*ops), "ns/op")
	})
}
