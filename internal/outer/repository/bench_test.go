//go:build unix

package repository

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/shred"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/store/filestore/vfs"
)

// These benchmarks report their own metrics. Run them with -benchtime 1x.
var (
	benchKeys   = flag.Int("keys", 1_000_000, "the number of keys in benchmarks")
	benchPoints = flag.Int("points", 86_400, "the number of points in BenchmarkRestore, BenchmarkSequel, BenchmarkMonitor and BenchmarkTimeline")
	benchPhase  = flag.Duration("phase", 5*time.Second, "the length of each phase of BenchmarkService")
)

const (
	keyLen   = 27
	valueLen = 128
)

// A workload is a bucket of random values, and a Writer for it.
type workload struct {
	*testing.B
	dir, repo string
	db        *kv.DB
	bucket    *kv.Bucket
	random    *rand.ChaCha8
	value     [valueLen]byte
	keys      int
}

func newWorkload(b *testing.B, policy kv.OpenOption) *workload {
	l := &workload{B: b, dir: b.TempDir(), repo: b.TempDir(), random: rand.NewChaCha8([32]byte{})}
	l.open(kv.SyncNever())
	l.append(*benchKeys)
	require.NoError(b, l.db.Close())
	l.open(policy)
	b.Cleanup(func() { require.NoError(b, l.db.Close()) })
	return l
}

func (l *workload) open(policy kv.OpenOption) {
	var err error
	l.db, err = kv.Open(l.dir, policy)
	require.NoError(l, err)
	l.bucket, err = l.db.CreateBucket(l.Context(), kv.Config{Bucket: "users"})
	require.NoError(l, err)
}

func (l *workload) put(key int) {
	_, _ = l.random.Read(l.value[:]) // it cannot fail
	if _, err := l.bucket.Put(l.Context(), fmt.Sprintf("user.%022d", key), l.value[:]); err != nil {
		l.Fatal(err)
	}
}

func (l *workload) append(n int) {
	for range n {
		l.put(l.keys)
		l.keys++
	}
}

func (l *workload) overwrite(n int) {
	for range n {
		l.put(int(l.random.Uint64() % uint64(l.keys)))
	}
}

// writer returns a Writer that has saved the full copy.
func (l *workload) writer(live bool, fsys vfs.FS) *Writer {
	source := l.db
	if live {
		var err error
		source, err = kv.OpenReadOnly(l.dir, kv.Live())
		require.NoError(l, err)
		l.Cleanup(func() { require.NoError(l, source.Close()) })
	}
	w, err := OpenWriter(source, l.repo, Options{Keep: 48 * time.Hour, Every: time.Second, fsys: fsys})
	require.NoError(l, err)
	l.Cleanup(func() { require.NoError(l, w.Close()) })
	l.save(w)
	return w
}

func (l *workload) save(w *Writer) Saved {
	saved, err := w.Save(l.Context())
	require.NoError(l, err)
	return saved
}

// unsynced is for benchmarks that need many points, and do not measure saving them.
var unsynced = noDirSync{noFileSync{vfs.OS{}}}

// cost returns the CPU time of the process during a call, and the elapsed time.
func cost(f func()) (cpu, elapsed time.Duration) {
	used := func() time.Duration {
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // the arguments are valid
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := used()
	began := time.Now()
	f()
	return used() - before, time.Since(began)
}

var places = map[string]bool{"inside": false, "outside": true}

// BenchmarkPoint reports the median CPU time of a point. The mean would include compactions.
func BenchmarkPoint(b *testing.B) {
	for place, live := range places {
		b.Run(place, func(b *testing.B) {
			l := newWorkload(b, kv.SyncNever())
			w := l.writer(live, nil)
			for _, writes := range []int{1000, 0} {
				times := make([]time.Duration, 101)
				for i := range times {
					l.overwrite(writes)
					times[i], _ = cost(func() { l.save(w) })
				}
				slices.Sort(times)
				b.ReportMetric(times[len(times)/2].Seconds()*1000, fmt.Sprintf("cpu-ms/%d-writes", writes))
			}
		})
	}
}

// BenchmarkSpace reports the bytes stored for each byte of keys and values that is written, while
// twice as many writes as keys are saved in points of 1,000.
func BenchmarkSpace(b *testing.B) {
	const perPoint = 1000
	for name, write := range map[string]func(*workload, int){"appends": (*workload).append, "overwrites": (*workload).overwrite} {
		b.Run(name, func(b *testing.B) {
			l := newWorkload(b, kv.SyncNever())
			w := l.writer(true, unsynced)
			points := 2 * *benchKeys / perPoint
			var stored int64
			for range points {
				write(l, perPoint)
				time.Sleep(10 * time.Millisecond) // lets compaction keep up, as it does at 1,000 writes a second
				stored += l.save(w).Bytes
			}
			b.ReportMetric(float64(stored)/float64(points*perPoint*(keyLen+valueLen)), "stored/written")
		})
	}
}

// BenchmarkRestore compares the restore of the worst of many points, the last one of the longest
// chain, with that of an archive. With 20 writes each, points are too large to stay in memory.
func BenchmarkRestore(b *testing.B) {
	for _, writes := range []int{1, 20} {
		b.Run(fmt.Sprint(writes, "-writes"), func(b *testing.B) {
			l := newWorkload(b, kv.SyncNever())
			w := l.writer(false, unsynced)
			var worst time.Time
			longest := 0
			for range *benchPoints {
				l.overwrite(writes)
				saved := l.save(w)
				if w.state.points >= longest {
					worst = saved.Time
					longest = w.state.points
				}
			}
			archive, err := os.Create(filepath.Join(b.TempDir(), "archive"))
			require.NoError(b, err)
			defer archive.Close()
			require.NoError(b, l.db.Backup(b.Context(), archive))
			_, err = archive.Seek(0, io.SeekStart)
			require.NoError(b, err)
			require.NoError(b, l.db.Close())
			syscall.Sync()

			runtime.GC()
			archiveCPU, archiveTime := cost(func() { require.NoError(b, kv.Restore(b.Context(), archive, b.TempDir())) })
			runtime.GC()
			pointCPU, pointTime := cost(func() {
				p, err := Open(b.Context(), l.repo, nil, worst, nil)
				require.NoError(b, err)
				defer p.Close()
				require.NoError(b, kv.Restore(b.Context(), p, b.TempDir()))
			})
			b.ReportMetric(float64(longest), "points-in-chain")
			b.ReportMetric(archiveCPU.Seconds(), "archive-cpu-s")
			b.ReportMetric(float64(pointCPU)/float64(archiveCPU), "cpu-ratio")
			b.ReportMetric(float64(pointTime)/float64(archiveTime), "time-ratio")
		})
	}
}

// BenchmarkSequel compares the proof of a time with opening the point before it.
func BenchmarkSequel(b *testing.B) {
	l := newWorkload(b, kv.SyncNever())
	w := l.writer(false, unsynced)
	var at time.Time
	for i := range *benchPoints {
		l.overwrite(1)
		if i == *benchPoints/2 {
			at = time.Now()
		}
		l.save(w)
	}
	var p *Point
	var err error
	openCPU, _ := cost(func() { p, err = Open(b.Context(), l.repo, nil, at, nil) })
	require.NoError(b, err)
	defer p.Close()
	sequelCPU, _ := cost(func() { _, err = p.ListSequel(b.Context(), "users", at, func(*Write) error { return nil }) })
	require.NoError(b, err)
	b.ReportMetric(float64(openCPU+sequelCPU)/float64(openCPU), "cpu-ratio")
}

// BenchmarkMonitor compares Newest with Verify, on a point for each second of a day.
func BenchmarkMonitor(b *testing.B) {
	l := newWorkload(b, kv.SyncNever())
	w := l.writer(false, unsynced)
	for range *benchPoints {
		l.overwrite(1)
		l.save(w)
	}
	require.NoError(b, l.db.Close())
	runtime.GC()
	counter := &readCounter{FS: vfs.OS{}}
	newestCPU, _ := cost(func() {
		_, err := readNewest(b.Context(), counter, l.repo, nil)
		require.NoError(b, err)
	})
	verifyCPU, _ := cost(func() {
		r, err := Verify(b.Context(), l.repo, nil, nil)
		require.NoError(b, err)
		b.ReportMetric(float64(r.Bytes)/1e6, "repository-MB")
	})
	b.ReportMetric(float64(counter.opened), "newest-files")
	b.ReportMetric(float64(counter.bytes)/1e3, "newest-kB")
	b.ReportMetric(newestCPU.Seconds(), "newest-cpu-s")
	b.ReportMetric(verifyCPU.Seconds(), "verify-cpu-s")
}

// BenchmarkService compares a writer that overwrites random keys as fast as it can, with a point
// each second and without. The phases alternate. The points that catch up with a phase without
// backups are not measured.
func BenchmarkService(b *testing.B) {
	const rounds = 3
	for name, policy := range map[string]kv.OpenOption{"synced": kv.SyncAlways(), "unsynced": kv.SyncNever()} {
		for place, live := range places {
			b.Run(name+"/"+place, func(b *testing.B) {
				l := newWorkload(b, policy)
				w := l.writer(live, nil)
				var without, with []time.Duration
				for range rounds {
					without = l.timePuts(without)
					l.save(w)
					ctx, stop := context.WithCancel(b.Context())
					var running sync.WaitGroup
					running.Go(func() { w.Run(ctx, func(_ Saved, err error) { require.NoError(b, err) }) })
					with = l.timePuts(with)
					stop()
					running.Wait()
				}
				b.ReportMetric(float64(len(without))/rounds/benchPhase.Seconds(), "puts/s-without")
				b.ReportMetric(float64(len(with))/float64(len(without)), "throughput-ratio")
				b.ReportMetric(float64(p999(with))/float64(p999(without)), "p99.9-ratio")
			})
		}
	}
}

// timePuts appends the latencies of one phase.
func (l *workload) timePuts(latencies []time.Duration) []time.Duration {
	for began := time.Now(); time.Since(began) < *benchPhase; {
		before := time.Now()
		l.overwrite(1)
		latencies = append(latencies, time.Since(before))
	}
	return latencies
}

func p999(latencies []time.Duration) time.Duration {
	slices.Sort(latencies)
	return latencies[len(latencies)*999/1000]
}

// BenchmarkTimeline reports the CPU time of the slowest view of a chart, from the whole repository down
// to 60 points. One bucket changes in every point, and the other one in every thousandth.
func BenchmarkTimeline(b *testing.B) {
	const bars, quietEvery = 60, 1000
	l := &workload{B: b, dir: b.TempDir(), repo: b.TempDir(), random: rand.NewChaCha8([32]byte{})}
	l.open(kv.SyncNever())
	defer l.db.Close()
	l.append(300)
	quiet, err := l.db.CreateBucket(b.Context(), kv.Config{Bucket: "quiet"})
	require.NoError(b, err)
	w := l.writer(false, unsynced)
	for i := range *benchPoints {
		l.overwrite(1)
		if i%quietEvery == 0 {
			_, err := quiet.PutString(b.Context(), "key", "value")
			require.NoError(b, err)
		}
		l.save(w)
	}
	for _, bucket := range []string{"users", "quiet"} {
		var slowest time.Duration
		for span := *benchPoints; span >= bars; span = span * 3 / 4 {
			indexes := make([]int, bars+1)
			for i := range indexes {
				indexes[i] = *benchPoints - span + i*span/bars
			}
			cpu, _ := cost(func() {
				timeline, err := ReadTimeline(b.Context(), l.repo, nil)
				require.NoError(b, err)
				samples, err := timeline.Sample(b.Context(), bucket, indexes)
				require.NoError(b, err)
				_, err = timeline.Recreations(b.Context(), bucket, samples)
				require.NoError(b, err)
			})
			slowest = max(slowest, cpu)
		}
		b.ReportMetric(slowest.Seconds(), "cpu-s/"+bucket)
	}
}

func bytesIn(b *testing.B, dir string) (size int64) {
	require.NoError(b, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		return err
	}))
	return size
}

// BenchmarkShreds measures a bucket without marks, and with those of a year of erasures. Each shred
// includes its point.
func BenchmarkShreds(b *testing.B) {
	for _, size := range []struct{ keys, marks int }{{200_000, 0}, {200_000, 10_000}, {2_000_000, 0}} {
		keys, count := size.keys, size.marks
		b.Run(fmt.Sprintf("keys=%d/marks=%d", keys, count), func(b *testing.B) {
			ctx, repo := b.Context(), filepath.Join(b.TempDir(), "repo")
			db, err := kv.Open(b.TempDir(), kv.SyncNever())
			require.NoError(b, err)
			defer db.Close()
			bucket, err := db.CreateBucket(ctx, kv.Config{Bucket: "shop"})
			require.NoError(b, err)
			if count > 0 {
				marks := make([]shred.Marks, count)
				for i := range marks {
					marks[i] = shred.Of(fmt.Sprint("customer.gone", i, ".>"), shred.Mark{At: time.Now().UnixNano()})
				}
				inside.KV.EngineOf(bucket).RestoreShreds(&shred.Record{Marks: shred.Union(marks...)})
				require.NoError(b, bucket.Shred(ctx, "customer.gone.>"))
			}
			w, err := OpenWriter(db, repo, Options{Keep: time.Hour})
			require.NoError(b, err)
			defer w.Close()
			put := func(i int) {
				_, err := bucket.Put(ctx, fmt.Sprint("customer.", i%keys, ".profile"), make([]byte, 128))
				require.NoError(b, err)
			}
			save := func() {
				_, err := w.Save(ctx)
				require.NoError(b, err)
			}
			measure := func(unit string, per time.Duration, n int, f func(i int)) {
				cpu, _ := cost(func() {
					for i := range n {
						f(i)
					}
				})
				b.ReportMetric(float64(cpu)/float64(per)/float64(n), unit)
			}
			measure("cpu-ns/write", time.Nanosecond, 3*keys, put)
			require.NoError(b, bucket.Compact(ctx))
			save()
			measure("cpu-us/point", time.Microsecond, 200, func(i int) {
				put(i)
				save()
			})
			measure("cpu-ms/restore", time.Millisecond, 5, func(int) {
				p, err := Open(ctx, repo, nil, time.Time{}, nil)
				require.NoError(b, err)
				require.NoError(b, errors.Join(kv.Restore(ctx, p, b.TempDir()), p.Close()))
			})
			before := bytesIn(b, repo)
			measure("cpu-ms/shred", time.Millisecond, 100, func(i int) {
				require.NoError(b, bucket.Shred(ctx, fmt.Sprint("customer.", i*(keys/100-7), ".>")))
				save()
			})
			b.ReportMetric(float64(before)/1e6, "MB-before")
			b.ReportMetric(float64(bytesIn(b, repo)-before)/1e6, "MB-added")
		})
	}
}
