package backups_test

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/outer/repository"
)

var (
	benchKeys      = flag.Int("keys", 1_000_000, "the keys of BenchmarkServerBackup")
	benchValueSize = flag.Int("value-size", 200, "the bytes of each of their values")
	benchPhase     = flag.Duration("phase", 30*time.Second, "how long it measures")
)

// BenchmarkServerBackup runs "kv backup --every 1s" as a process, while a bucket on three server
// processes gets 1,000 overwrites a second. Run it with -benchtime 1x.
//
// The lag is the longest time from the acknowledgement of a write until the file of a complete point
// with that write was written. The memory omits the cached pages of files.
func BenchmarkServerBackup(b *testing.B) {
	const writesPerSecond = 1000
	_, url := startNodes(b)
	js := connectTo(b, url)
	persist(b, func(ctx context.Context) error {
		_, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Replicas: 3})
		return err
	})
	fill(b, js)

	points := filepath.Join(b.TempDir(), "points")
	backup := exec.Command("kv", "backup", points, "--server", url, "--replica-dir", b.TempDir(), "--keep", "24h", "--every", "1s")
	var log strings.Builder
	backup.Stderr = &log
	began := time.Now()
	require.NoError(b, backup.Start())
	stop := sync.OnceFunc(func() {
		assert.NoError(b, backup.Process.Signal(os.Interrupt))
		assert.NoError(b, backup.Wait(), &log)
	})
	defer stop()
	require.Eventually(b, func() bool { return len(completePoints(points)) > 0 }, time.Hour, 100*time.Millisecond)
	b.ReportMetric(time.Since(began).Seconds(), "s/first-point")

	cpu := cpuTime(b, backup.Process.Pid)
	began = time.Now()
	var mu sync.Mutex
	acknowledged := map[uint64]time.Time{}
	var writes sync.WaitGroup
	for i := range int(benchPhase.Seconds() * writesPerSecond) {
		time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / writesPerSecond)))
		writes.Go(func() {
			const stride = 7919 // a prime, which spreads the overwrites
			ack, err := js.Publish(b.Context(), benchSubject(i*stride%*benchKeys), randomValue())
			if assert.NoError(b, err) {
				mu.Lock()
				defer mu.Unlock()
				acknowledged[ack.Sequence] = time.Now()
			}
		})
	}
	writes.Wait()
	b.ReportMetric(100*(cpuTime(b, backup.Process.Pid)-cpu).Seconds()/time.Since(began).Seconds(), "%cpu")
	b.ReportMetric(anonymousMiB(b, backup.Process.Pid), "MiB")
	stop()
	b.ReportMetric(longestLag(b, points, acknowledged).Seconds(), "s/lag")
	b.ReportMetric(0, "ns/op")
}

func benchSubject(i int) string { return fmt.Sprintf("$KV.B.order.%07d", i) }

func randomValue() []byte {
	value := make([]byte, *benchValueSize)
	rand.Read(value)
	return value
}

func fill(b *testing.B, js jetstream.JetStream) {
	const window = 2000
	for i := range *benchKeys {
		_, err := js.PublishAsync(benchSubject(i), randomValue())
		require.NoError(b, err)
		if i%window == 0 {
			<-js.PublishAsyncComplete()
		}
	}
	<-js.PublishAsyncComplete()
}

// completePoints returns the files of the points that are not partial, oldest first.
func completePoints(dir string) []string {
	files, _ := filepath.Glob(filepath.Join(dir, "*.chain", "*.point")) // the pattern is valid
	return files
}

// longestLag compares the acknowledgement of each write with the file of the first point that has it.
func longestLag(b *testing.B, dir string, acknowledged map[uint64]time.Time) (lag time.Duration) {
	written := map[time.Time]time.Time{} // by the time of the point
	for _, file := range completePoints(dir) {
		_, stamp, _ := strings.Cut(strings.TrimSuffix(filepath.Base(file), ".point"), "-")
		at, err := time.Parse("20060102-150405.000000000", stamp)
		require.NoError(b, err)
		info, err := os.Stat(file)
		require.NoError(b, err)
		written[at] = info.ModTime()
	}
	all := repository.Query{Bucket: "B", Wants: func(string) bool { return true }}
	_, err := repository.ListWrites(b.Context(), dir, nil, all, func(w *repository.Write) error {
		at, isMeasured := acknowledged[w.Revision]
		if !isMeasured {
			return nil
		}
		delete(acknowledged, w.Revision)
		file, isComplete := written[w.Saved.UTC()]
		if !isComplete {
			return fmt.Errorf("the point of %v is partial", w.Saved)
		}
		lag = max(lag, file.Sub(at))
		return nil
	})
	require.NoError(b, err)
	require.Zero(b, len(acknowledged), "the points have every write")
	return lag
}

func cpuTime(b *testing.B, pid int) time.Duration {
	const userField, systemField, tick = 13, 14, 10 * time.Millisecond
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	require.NoError(b, err)
	var ticks int
	for _, field := range strings.Fields(string(stat))[userField : systemField+1] {
		n, err := strconv.Atoi(field)
		require.NoError(b, err)
		ticks += n
	}
	return time.Duration(ticks) * tick
}

func anonymousMiB(b *testing.B, pid int) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	require.NoError(b, err)
	kiB, err := strconv.ParseFloat(string(regexp.MustCompile(`RssAnon:\s*(\d+) kB`).FindSubmatch(status)[1]), 64)
	require.NoError(b, err)
	return kiB / 1024
}
