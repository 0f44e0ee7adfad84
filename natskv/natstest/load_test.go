package natstest

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The tests of this file put a load on a server and on natskv. Both must give the right answers, and -v shows how long they take.
// The costs of natskv are checked as numbers that do not depend on the machine: bytes and syncs.

// onSites runs f for a server and for natskv. They have a port and a bucket B.
func onSites(t *testing.T, f func(t *testing.T, port int, js jetstream.JetStream, b jetstream.KeyValue)) {
	for name, start := range sites {
		t.Run(name, func(t *testing.T) {
			port, stop := start(t, t.TempDir(), 0)
			defer stop()
			js := jetStream(t, connectAddress(t, localAddress(port)))
			b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", Storage: jetstream.MemoryStorage})
			require.NoError(t, err)
			f(t, port, js, b)
		})
	}
}

// onDisk runs f in a bubble for a server, and then for natskv on a disk that f can observe. It returns that disk.
func onDisk(t *testing.T, f func(t *testing.T, js jetstream.JetStream, disk *crashfs.FS)) *crashfs.FS {
	disk := crashfs.New()
	run := func(t *testing.T, js jetstream.JetStream, disk *crashfs.FS) {
		_, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
		require.NoError(t, err)
		f(t, js, disk)
	}
	synctest.Test(t, func(t *testing.T) { run(t, connect(t), crashfs.New()) })
	synctest.Test(t, func(t *testing.T) {
		db, err := kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		defer db.Close()
		run(t, jetStream(t, dial(t)(natskv.Connect(db))), disk)
	})
	return disk
}

// An idle connection does not keep the buffers of its largest message.
func TestLoadOfIdleClients(t *testing.T) {
	const clients, size = 40, 1_000_000
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	onSites(t, func(t *testing.T, port int, _ jetstream.JetStream, _ jetstream.KeyValue) {
		before := heap()
		for i := range clients { // the client of Go has buffers of its own
			conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
			require.NoError(t, err)
			defer conn.Close()
			_, err = fmt.Fprintf(conn, "CONNECT {}\r\nSUB to.%d 1\r\nPUB to.%[1]d %d\r\n%s\r\nPING\r\n", i, size, strings.Repeat("x", size))
			require.NoError(t, err)
			in, got := bufio.NewReader(conn), 0
			for line := ""; line != "PONG\r\n" || got < size; got += len(line) {
				line, err = in.ReadString('\n')
				require.NoError(t, err)
			}
			_, err = io.WriteString(conn, "PONG\r\n")
			require.NoError(t, err)
		}
		each := (heap() - before) / clients
		t.Log("bytes for each client:", each)
		if strings.HasSuffix(t.Name(), "natskv") {
			require.Less(t, each, int64(size/3))
		}
	})
}

// Messages that arrive during a sync share the next one, with or without an ID.
func TestLoadOfMessageIDs(t *testing.T) {
	const messages = 400
	onDisk(t, func(t *testing.T, js jetstream.JetStream, disk *crashfs.FS) {
		_, err := js.Publish(t.Context(), "$KV.B.first", nil, jetstream.WithMsgID("first"))
		require.NoError(t, err)
		var syncs atomic.Int64
		slow := make(chan struct{})
		disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.Sync {
				syncs.Add(1)
				<-slow
			}
		})
		var acks []jetstream.PubAckFuture
		for i := range messages {
			ack, err := js.PublishAsync(fmt.Sprint("$KV.B.k", i), nil, jetstream.WithMsgID(fmt.Sprint(i)))
			require.NoError(t, err)
			acks = append(acks, ack)
		}
		synctest.Wait()
		close(slow)
		for i, ack := range acks {
			require.EqualValues(t, i+2, (<-ack.Ok()).Sequence)
		}
		require.Less(t, syncs.Load(), int64(messages/20))
	})
}

// A durable consumer is stored with a few others, however many there are.
func TestLoadOfDurableConsumers(t *testing.T) {
	const consumers = 200
	disk := onDisk(t, func(t *testing.T, js jetstream.JetStream, _ *crashfs.FS) {
		for i := range consumers {
			_, err := js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: fmt.Sprint("worker", i)})
			require.NoError(t, err)
		}
		s, err := js.Stream(t.Context(), "KV_B")
		require.NoError(t, err)
		require.Equal(t, consumers, s.CachedInfo().State.Consumers)
	})
	stored := 0
	for _, file := range disk.Files() {
		data, _ := disk.ReadFile(file.Name) // a directory has none
		n := strings.Count(string(data), `"durable_name"`)
		require.Less(t, n, consumers/4, file.Name)
		stored += n
	}
	require.Equal(t, consumers, stored)
}

// Each of many watchers gets the changes of its key, and no others.
func TestLoadOfWatchers(t *testing.T) {
	const each = 100 // a server limits the consumers of a bucket
	onSites(t, func(t *testing.T, _ int, js jetstream.JetStream, _ jetstream.KeyValue) {
		for i := range *loadWatchers / each {
			b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: fmt.Sprint("B", i), Storage: jetstream.MemoryStorage})
			require.NoError(t, err)
			watchers := make([]jetstream.KeyWatcher, each)
			for key := range watchers {
				watchers[key], err = b.Watch(t.Context(), fmt.Sprint(key), jetstream.UpdatesOnly())
				require.NoError(t, err)
			}
			for _, key := range []int{0, each - 1} {
				revision, err := b.Put(t.Context(), fmt.Sprint(key), nil)
				require.NoError(t, err)
				require.Equal(t, revision, (<-watchers[key].Updates()).Revision())
			}
		}
	})
}

var loadWatchers = flag.Int("load.watchers", testsize.Pick(100, 300), "how many watchers TestLoadOfWatchers opens")

// A Get does not wait for a request that reads all keys, although that was sent first by the same
// connection. A stalled disk keeps that request in progress.
func TestLoadOfLargeRequests(t *testing.T) {
	for subject, body := range map[string]string{
		"STREAM.MSG.GET.KV_B":    `{"last_by_subj":"$KV.B.*.*"}`,
		"DIRECT.GET.KV_B":        `{"last_by_subj":"$KV.B.*.*"}`,
		"STREAM.PURGE.KV_B":      `{"filter":"$KV.B.*.*"}`,
		"CONSUMER.CREATE.KV_B.c": `{"stream_name":"KV_B","config":{"durable_name":"c","deliver_policy":"last","filter_subject":"$KV.B.*.*"}}`,
	} {
		t.Run(subject, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testGetOvertakes(t, "$JS.API."+subject, body) })
		})
	}
}

func testGetOvertakes(t *testing.T, subject, body string) {
	disk := crashfs.New()
	db, err := kv.Open("db", kv.FileSystem(disk))
	require.NoError(t, err)
	defer db.Close()
	nc := dial(t)(natskv.Connect(db))
	b, err := jetStream(t, nc).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
	require.NoError(t, err)
	mustPut(t, b, "on.disk", strings.Repeat("x", 100_000))
	mustPut(t, b, "empty", "")
	answers := make(chan *nats.Msg, 1)
	_, err = nc.ChanSubscribe("answer", answers)
	require.NoError(t, err)

	stalled, resume := context.WithCancel(t.Context())
	defer resume()
	disk.Before(func(crashfs.Call) { <-stalled.Done() })
	require.NoError(t, nc.PublishRequest(subject, "answer", []byte(body)))
	synctest.Wait()
	_, err = b.Get(t.Context(), "empty")
	require.NoError(t, err)
	require.Empty(t, answers, "the request does not wait for the disk")
	resume()
	answer := <-answers
	require.Empty(t, answer.Header.Get("Status"))
	require.NotContains(t, string(answer.Data), `"error"`)
}

// Nothing can stall the requests of a server, or STREAM.INFO, which never reads the disk. So this
// test shows only that their responses are not bound to the order of the requests.
func TestLargeRequestsCanBeOvertaken(t *testing.T) {
	onSites(t, func(t *testing.T, _ int, js jetstream.JetStream, _ jetstream.KeyValue) {
		nc := js.Conn()
		for i := range 10_000 {
			require.NoError(t, nc.Publish(fmt.Sprintf("$KV.B.key.%06d", i), nil))
		}
		_, err := js.Publish(t.Context(), "$KV.B.small", nil)
		require.NoError(t, err)
		answers := make(chan *nats.Msg, 2)
		_, err = nc.ChanSubscribe("answer.*", answers)
		require.NoError(t, err)
		large := map[string]string{
			"$JS.API.STREAM.INFO.KV_B":     `{"subjects_filter":">"}`,
			"$JS.API.STREAM.MSG.GET.KV_B":  `{"last_by_subj":"$KV.B.*.*"}`,
			"$JS.API.STREAM.PURGE.KV_B":    `{"keep":100000}`,
			"$JS.API.CONSUMER.CREATE.KV_B": `{"stream_name":"KV_B","config":{"deliver_policy":"last","filter_subject":"$KV.B.*.*"}}`,
		}
		if strings.HasSuffix(t.Name(), "natskv") { // a server answers direct reads in order
			large["$JS.API.DIRECT.GET.KV_B"] = `{"last_by_subj":"$KV.B.*.*"}`
		}
		for subject, body := range large {
			began := time.Now()
			for first := ""; first != "answer.small"; { // on a busy machine, the large one can be the first now and then
				require.Less(t, time.Since(began), 2*time.Minute, "%s is always first", subject)
				require.NoError(t, nc.PublishRequest(subject, "answer.large", []byte(body)))
				require.NoError(t, nc.PublishRequest("$JS.API.DIRECT.GET.KV_B.$KV.B.small", "answer.small", nil))
				first = (<-answers).Subject
				<-answers
			}
		}
	})
}
