//go:build linux

package copies_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	repo "github.com/revkv/kv/internal/outer/repository"
)

// Child processes do all the work of these benchmarks, because the peak memory of a child starts at
// that of its parent.

var (
	benchKeys   = flag.Int("keys", 1_000_000, "the number of keys in BenchmarkServerStore and BenchmarkHistory")
	benchPoints = flag.Int("points", 86_400, "the number of points in BenchmarkHistory")
)

const benchValueSize = 128

func benchKey(i int) string { return fmt.Sprintf("key.%023d", i) }

func init() {
	clitest.Helpers["onserver"] = onServerMain
	clitest.Helpers["savepoints"] = savePointsMain
}

// measure runs a program, checks its number of lines, and reports its cost.
func measure(b *testing.B, name string, lines int, command ...string) {
	var counter lineCounter
	var stderr bytes.Buffer
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr = &counter, &stderr
	began := time.Now()
	require.NoError(b, cmd.Run(), &stderr)
	require.EqualValues(b, lines, counter)
	state := cmd.ProcessState
	b.ReportMetric(time.Since(began).Seconds(), name+"-s")
	b.ReportMetric((state.UserTime() + state.SystemTime()).Seconds(), name+"-cpu-s")
	b.ReportMetric(float64(state.SysUsage().(*syscall.Rusage).Maxrss)/1024, name+"-MiB")
}

type lineCounter int

func (c *lineCounter) Write(p []byte) (int, error) {
	*c += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// BenchmarkServerStore reads the store of a stopped server, in turn with the command and by
// starting the server. The cost of the server includes that of its client, but not its shutdown.
func BenchmarkServerStore(b *testing.B) {
	dir, key := b.TempDir(), benchKey(*benchKeys/2)
	require.NoError(b, exec.Command("onserver", dir, "fill", strconv.Itoa(*benchKeys)).Run())
	b.Run("ls", func(b *testing.B) {
		for b.Loop() {
			measure(b, "kv", *benchKeys, "kv", "ls", "B", "--dir", dir)
			measure(b, "server", *benchKeys, "onserver", dir, "ls")
		}
	})
	b.Run("get", func(b *testing.B) {
		for b.Loop() {
			measure(b, "kv", 0, "kv", "get", "B", key, "--raw", "--dir", dir)
			measure(b, "server", 0, "onserver", dir, "get", key)
		}
	})
}

// onServerMain starts a server on a store, and runs "fill <keys>", "ls" or "get <key>" in bucket B.
func onServerMain() {
	ctx := context.Background()
	s, err := natsserver.NewServer(&natsserver.Options{JetStream: true, StoreDir: os.Args[1], DontListen: true, NoSigs: true})
	clitest.Check(err)
	s.Start()
	if !s.ReadyForConnections(clitest.Patience) {
		clitest.Check(context.DeadlineExceeded)
	}
	nc, err := nats.Connect("nats://127.0.0.1:0", nats.InProcessServer(s))
	clitest.Check(err)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(clitest.Patience))
	clitest.Check(err)
	if os.Args[2] == "fill" {
		fillOnServer(js, os.Args[3])
		clitest.StopNATS(s)
		return
	}
	bucket, err := js.KeyValue(ctx, "B")
	clitest.Check(err)
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	if os.Args[2] == "get" {
		e, err := bucket.Get(ctx, os.Args[3])
		clitest.Check(err)
		fmt.Fprintf(out, "%s", e.Value())
		return
	}
	keys, err := bucket.ListKeys(ctx)
	clitest.Check(err)
	for key := range keys.Keys() {
		fmt.Fprintln(out, key)
	}
}

func fillOnServer(js jetstream.JetStream, keys string) {
	n, err := strconv.Atoi(keys)
	clitest.Check(err)
	_, err = js.CreateKeyValue(context.Background(), jetstream.KeyValueConfig{Bucket: "B"})
	clitest.Check(err)
	for i := range n {
		_, err := js.PublishAsync("$KV.B."+benchKey(i), make([]byte, benchValueSize), jetstream.WithStallWait(clitest.Patience))
		clitest.Check(err)
	}
	<-js.PublishAsyncComplete()
}

// BenchmarkHistory lists the writes in a repository that has a full copy of all keys, and one write
// in each later point. Saving the points takes minutes, unless TMPDIR is in memory.
func BenchmarkHistory(b *testing.B) {
	dir, keys, points := b.TempDir(), *benchKeys, *benchPoints
	require.NoError(b, exec.Command("savepoints", b.TempDir(), dir, strconv.Itoa(keys), strconv.Itoa(points)).Run())
	const header = 1
	for b.Loop() {
		measure(b, "key", header+1+(points-1)/hotEvery, "kv", "history", "B", benchKey(0), "--dir", dir)
		measure(b, "all", header+keys+points-1, "kv", "history", "B", "--dir", dir)
	}
}

// hotEvery is the interval of the points that write the first key.
const hotEvery = 1000

// savePointsMain is "savepoints <directory> <repository> <keys> <points>".
func savePointsMain() {
	ctx := context.Background()
	keys, err := strconv.Atoi(os.Args[3])
	clitest.Check(err)
	points, err := strconv.Atoi(os.Args[4])
	clitest.Check(err)
	db, err := kv.Open(os.Args[1], kv.SyncNever())
	clitest.Check(err)
	bucket, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
	clitest.Check(err)
	put := func(i int) {
		value := make([]byte, benchValueSize)
		_, _ = rand.Read(value) // it cannot fail
		_, err := bucket.Put(ctx, benchKey(i), value)
		clitest.Check(err)
	}
	for i := range keys {
		put(i)
	}
	w, err := repo.OpenWriter(db, os.Args[2], repo.Options{Keep: 48 * time.Hour, Every: time.Second})
	clitest.Check(err)
	for point := range points {
		switch {
		case point == 0:
		case point%hotEvery == 0:
			put(0)
		default:
			put(1 + point%(keys-1))
		}
		_, err := w.Save(ctx)
		clitest.Check(err)
	}
	clitest.Check(w.Close())
	clitest.Check(db.Close())
}
