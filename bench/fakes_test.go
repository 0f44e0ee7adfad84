package bench

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

// BenchmarkTest runs whole tests in bubbles, on each fake and on an embedded server. It reports the
// CPU time of the process, which includes the collections that a fake forces.
func BenchmarkTest(b *testing.B) {
	engines := []string{"kvtest", "Bucket", "Connect", "JetStream", "Cluster", "Link", "nats-server", "OpenCluster"}
	for _, test := range []struct {
		name     string
		fixtures int // objects that the process holds, of 100 bytes each
		run      func(ctx context.Context, f fake)
	}{
		{"put", 0, putOnce},
		{"put-beside-20MB", size(200_000), putOnce},
		{"1000-puts-and-gets", 0, putAndGet},
		{"idle-day", 0, putAndWait},
	} {
		b.Run("test="+test.name, func(b *testing.B) {
			fixtures := map[string]*[3]string{}
			for i := range test.fixtures {
				fixtures[fmt.Sprint("fixture ", i)] = new([3]string)
			}
			each(b, engines, func(b *testing.B, engine string) {
				began := cpuTime()
				for b.Loop() {
					// A benchmark has no T for a bubble. A zero T serves as long as the test reports nothing.
					synctest.Test(new(testing.T), func(t *testing.T) { test.run(t.Context(), openFake(t, engine)) })
				}
				b.ReportMetric(float64(cpuTime()-began)/float64(b.N), "ns/op")
			})
			runtime.KeepAlive(fixtures)
		})
	}
}

func putOnce(ctx context.Context, f fake) { f.put(ctx, "key") }

func putAndGet(ctx context.Context, f fake) {
	for i := range size(1000) {
		key := fmt.Sprint("key", i%100)
		f.put(ctx, key)
		f.get(ctx, key)
	}
}

func putAndWait(ctx context.Context, f fake) {
	const minutes = 24 * 60
	f.put(ctx, "key")
	time.Sleep(time.Duration(size(minutes)) * time.Minute)
}

// A fake is a bucket of either API. Its calls panic if they fail.
type fake struct {
	put, get func(ctx context.Context, key string)
}

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func openFake(t *testing.T, engine string) fake {
	ctx := t.Context()
	config := kv.Config{Bucket: bucketName, TTL: time.Hour}
	natsConfig := jetstream.KeyValueConfig{Bucket: bucketName, TTL: time.Hour, Storage: jetstream.MemoryStorage}
	var js jetstream.JetStream
	switch engine {
	case "kvtest":
		return fakeOf(kvtest.NewBucket(t, config))
	case "Cluster":
		return fakeOf(must(natskvtest.Cluster(t).CreateBucket(ctx, config)))
	case "Link":
		db := must(natskv.OpenCluster(ctx, natskvtest.NewLink(t, nil).JetStream()))
		t.Cleanup(func() { _ = db.Close() })
		return fakeOf(must(db.CreateBucket(ctx, config)))
	case "OpenCluster": // the peer of Cluster and Link
		js = must(jetstream.New(connectToEmbedded(t)))
		must(js.CreateKeyValue(ctx, natsConfig)) // CreateBucket would store it in files
		db := must(natskv.OpenCluster(ctx, js))
		t.Cleanup(func() { _ = db.Close() })
		return fakeOf(must(db.Bucket(ctx, bucketName)))
	case "Bucket":
		return natsFakeOf(natskvtest.Bucket(t, natsConfig))
	case "Connect":
		js = must(jetstream.New(natskvtest.Connect(t, nil)))
	case "JetStream":
		js = natskvtest.JetStream(t)
	default:
		js = must(jetstream.New(connectToEmbedded(t)))
	}
	return natsFakeOf(must(js.CreateKeyValue(ctx, natsConfig)))
}

func connectToEmbedded(t *testing.T) *nats.Conn {
	s := must(server.NewServer(&server.Options{JetStream: true, StoreDir: t.TempDir(), DontListen: true, NoSigs: true}))
	s.Start()
	t.Cleanup(s.WaitForShutdown)
	t.Cleanup(s.Shutdown)
	nc := must(nats.Connect("nats://127.0.0.1:0", nats.InProcessServer(s)))
	t.Cleanup(nc.Close)
	return nc
}

func fakeOf(b *kv.Bucket) fake {
	return fake{
		put: func(ctx context.Context, key string) { must(b.PutString(ctx, key, "value")) },
		get: func(ctx context.Context, key string) { must(b.Get(ctx, key)) },
	}
}

func natsFakeOf(b jetstream.KeyValue) fake {
	return fake{
		put: func(ctx context.Context, key string) { must(b.PutString(ctx, key, "value")) },
		get: func(ctx context.Context, key string) { must(b.Get(ctx, key)) },
	}
}
