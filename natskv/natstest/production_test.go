package natstest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/explore"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// This file runs the table "Simulate production" of docs/testing.md, and compares its errors with
// those of a nats-server.

func TestProductionTableIsRun(t *testing.T) {
	page, err := os.ReadFile("../../docs/testing.md")
	if errors.Is(err, os.ErrNotExist) {
		t.Skip("the module is not in its repository")
	}
	require.NoError(t, err)
	source, err := os.ReadFile("production_test.go")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Simulate production")
	section, _, _ = strings.Cut(section, "\n#")
	rows := regexp.MustCompile("(?m)^\\|[^|]*\\|([^|]*`[^|]*)\\|").FindAllStringSubmatch(section, -1)
	require.NotEmpty(t, rows)
	for _, row := range rows {
		for _, code := range regexp.MustCompile("`(.*?)`").FindAllStringSubmatch(row[1], -1) {
			assert.True(t, strings.Contains(string(source), code[1]), "no test runs %s", code[1])
		}
	}
}

var (
	serverFull  = &jetstream.APIError{Code: 503, ErrorCode: 10023, Description: "insufficient resources"}
	accountFull = &jetstream.APIError{Code: 400, ErrorCode: 10002, Description: "resource limits exceeded for account"}
)

var (
	productionConfig = jetstream.KeyValueConfig{Bucket: "B", Storage: jetstream.MemoryStorage}
	ignoreErrors     = nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
)

// productionClient connects to a server with the default timeout of requests.
func productionClient(t *testing.T, s nats.InProcessConnProvider, opts ...nats.Option) jetstream.JetStream {
	nc, err := nats.Connect("nats://127.0.0.1:0", append(opts, nats.InProcessServer(s), ignoreErrors)...)
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	return js
}

func productionBucket(t require.TestingT, js jetstream.KeyValueManager) jetstream.KeyValue {
	b, err := js.CreateKeyValue(context.Background(), productionConfig)
	require.NoError(t, err)
	return b
}

func productionClusterBucket(t *testing.T, js jetstream.JetStream) *kv.Bucket {
	db, err := natskv.OpenCluster(t.Context(), js)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	return b
}

func faultyClusterBucket(t *testing.T, rules ...faults.Fault) *kv.Bucket {
	b, err := natskvtest.Cluster(t, rules...).CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	return b
}

func faultyClientBucket(t *testing.T, rules ...faults.Fault) jetstream.KeyValue {
	return faults.Wrap(natskvtest.Bucket(t, productionConfig), faults.Expect(t, rules...))
}

func errorOfPut(t *testing.T, b jetstream.KeyValue, key string) error {
	_, err := b.PutString(t.Context(), key, "v")
	return err
}

func TestProductionIsFull(t *testing.T) {
	const limit = 4096
	for name, c := range map[string]struct {
		start       func(*testing.T) *server.Server
		want        *jetstream.APIError
		put, delete faults.Fault
		onCluster   faults.Fault
	}{
		"server": {
			start: func(t *testing.T) *server.Server {
				return startWith(t, &server.Options{JetStream: true, JetStreamMaxMemory: limit, JetStreamMaxStore: limit})
			},
			want:      serverFull,
			put:       faults.Each("Put", faults.Fail(serverFull)),
			delete:    faults.Each("Delete", faults.Fail(serverFull)),
			onCluster: faults.Each("Put", faults.Fail(errors.Join(kv.ErrNotWritten, serverFull))),
		},
		"account": {
			start: func(t *testing.T) *server.Server {
				s := startWith(t, &server.Options{JetStream: true})
				limits := server.JetStreamAccountLimits{MaxMemory: limit, MaxStore: limit, MaxStreams: -1, MaxConsumers: -1}
				require.NoError(t, s.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}))
				return s
			},
			want:      accountFull,
			put:       faults.Each("Put", faults.Fail(accountFull)),
			delete:    faults.Each("Delete", faults.Fail(accountFull)),
			onCluster: faults.Each("Put", faults.Fail(errors.Join(kv.ErrNotWritten, accountFull))),
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				js := productionClient(t, c.start(t))
				actual := productionBucket(t, js)
				actualCluster := productionClusterBucket(t, js)
				for i := 0; errorOfPut(t, actual, fmt.Sprint("k", i)) == nil; i++ {
					require.Less(t, i, limit)
				}
				requireFull := func(err error) {
					t.Helper()
					got, _ := errors.AsType[*jetstream.APIError](err)
					require.Equal(t, c.want, got, err)
				}
				for _, b := range []jetstream.KeyValue{actual, faultyClientBucket(t, c.put, c.delete)} {
					requireFull(errorOfPut(t, b, "further"))
					requireFull(b.Delete(t.Context(), "k0"))
				}
				for _, b := range []*kv.Bucket{actualCluster, faultyClusterBucket(t, c.onCluster)} {
					_, err := b.PutString(t.Context(), "further", "v")
					require.ErrorIs(t, err, kv.ErrNotWritten)
					requireFull(err)
				}
			})
		})
	}
}

func TestProductionLacksAPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		readOnly := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"$KV.B.>"}}}
		s := startWith(t, &server.Options{JetStream: true, Users: []*server.User{{Username: "u", Password: "p", Permissions: readOnly}}})
		js := productionClient(t, s, nats.UserInfo("u", "p"))
		for _, b := range []jetstream.KeyValue{
			productionBucket(t, js),
			faultyClientBucket(t, faults.Each("Put", faults.LoseRequest)),
		} {
			began := time.Now()
			require.Equal(t, context.DeadlineExceeded, errorOfPut(t, b, "k"))
			require.Equal(t, 5*time.Second, time.Since(began))
		}
		for _, b := range []*kv.Bucket{
			productionClusterBucket(t, js),
			faultyClusterBucket(t, faults.Each("Put", faults.Fail(errors.Join(kv.ErrNotWritten, nats.ErrPermissionViolation)))),
		} {
			_, err := b.PutString(t.Context(), "other", "v")
			require.ErrorIs(t, err, kv.ErrNotWritten)
			require.ErrorIs(t, err, nats.ErrPermissionViolation)
		}
	})
}

// A stoppableServer refuses connections after its shutdown, as its port would.
type stoppableServer struct{ *server.Server }

func (s stoppableServer) InProcessConn() (net.Conn, error) {
	if !s.Running() {
		return nil, net.ErrClosed
	}
	return s.Server.InProcessConn()
}

func TestProductionServerIsDown(t *testing.T) {
	for name, connect := range map[string]func(*testing.T) (js jetstream.JetStream, stop func()){
		"server": func(t *testing.T) (jetstream.JetStream, func()) {
			s := startWith(t, &server.Options{JetStream: true})
			return productionClient(t, stoppableServer{s}), s.Shutdown
		},
		"fake": func(t *testing.T) (jetstream.JetStream, func()) {
			link := natskvtest.NewLink(t, nil, nats.MaxReconnects(60))
			return link.JetStream(), func() {
				link.LoseRequests()
				require.NoError(t, link.JetStream().Conn().ForceReconnect())
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				js, stop := connect(t)
				b := productionBucket(t, js)
				w, err := b.WatchAll(t.Context(), jetstream.UpdatesOnly())
				require.NoError(t, err)
				stop()
				stopped := time.Now()
				synctest.Wait()
				require.True(t, js.Conn().IsReconnecting())
				require.Equal(t, context.DeadlineExceeded, errorOfPut(t, b, "k"))

				_, isOpen := <-w.Updates()
				require.False(t, isOpen)
				require.InDelta(t, 120, time.Since(stopped).Seconds(), 10)
				require.ErrorIs(t, errorOfPut(t, b, "k"), nats.ErrConnectionClosed)
			})
		})
	}
}

func TestProductionNetworkFails(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *natskvtest.Link, *kv.Bucket){
		"slow": func(t *testing.T, link *natskvtest.Link, b *kv.Bucket) {
			link.SetLatency(25 * time.Millisecond)
			began := time.Now()
			_, err := b.PutString(t.Context(), "k", "v")
			require.NoError(t, err)
			require.Equal(t, 50*time.Millisecond, time.Since(began))
		},
		"loses requests": func(t *testing.T, link *natskvtest.Link, b *kv.Bucket) {
			link.LoseRequests()
			time.AfterFunc(3*time.Second, link.Restore)
			revision, err := b.PutString(t.Context(), "k", "v")
			require.NoError(t, err)
			require.EqualValues(t, 1, revision)
		},
		"loses responses": func(t *testing.T, link *natskvtest.Link, b *kv.Bucket) {
			link.LoseResponses()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := b.PutString(ctx, "k", "v")
			require.ErrorIs(t, err, kv.ErrOutcomeUnknown)
			link.Restore()
			_, err = b.Create(t.Context(), "k", nil)
			require.ErrorIs(t, err, kv.ErrKeyExists)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link := natskvtest.NewLink(t, nil)
				productionBucket(t, link.JetStream())
				test(t, link, productionClusterBucket(t, link.JetStream()))
			})
		})
	}
}

func TestProductionCutsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := natskv.NewServer(kv.New())
		defer s.Close()
		nc := productionClient(t, s).Conn()
		s.Disconnect()
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, nc.Stats().Reconnects)
	})
}

func TestProductionWriteFails(t *testing.T) {
	const key = "orders.1"
	put := func(ctx context.Context, b *kv.Bucket) (uint64, error) { return b.PutString(ctx, key, "v") }
	create := func(ctx context.Context, b *kv.Bucket) (uint64, error) { return b.Create(ctx, key, nil) }
	edit := func(ctx context.Context, b *kv.Bucket) (uint64, error) {
		_, err := b.Edit(ctx, key, func(kv.Entry) ([]byte, error) { return []byte("v"), nil })
		return 0, err
	}
	for name, c := range map[string]struct {
		rule      faults.Fault
		write     func(context.Context, *kv.Bucket) (uint64, error)
		want      error
		isApplied bool
	}{
		"rejected":      {faults.Each("Put orders.*", faults.Fail(kv.ErrNotWritten)), put, kv.ErrNotWritten, false},
		"response lost": {faults.Nth(1, "Create", faults.LoseAnswer), create, kv.ErrOutcomeUnknown, true},
		"request lost":  {faults.Nth(1, "Commit", faults.LoseRequest), edit, kv.ErrOutcomeUnknown, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := faultyClusterBucket(t, c.rule)
				_, err := c.write(t.Context(), b)
				require.ErrorIs(t, err, c.want)
				_, err = b.Get(t.Context(), key)
				require.Equal(t, c.isApplied, err == nil)
			})
		})
	}
}

func TestProductionHasARival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b *kv.Bucket
		rival := func() { _, _ = b.PutString(t.Context(), "visits", "10") }
		b = faultyClusterBucket(t, faults.Nth(1, "Put visits", faults.Before(rival)))
		revision, err := b.PutString(t.Context(), "visits", "1")
		require.NoError(t, err)
		require.EqualValues(t, 2, revision)
	})
}

func TestProductionReadsAreStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		js := natskvtest.Options{AcceptReplicas: true}.JetStream(t)
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", Replicas: 3})
		require.NoError(t, err)
		cached := productionClusterBucket(t, faults.JetStream(js, faults.Nth(1, "Event price", faults.Delay(time.Minute))))
		b = faults.Wrap(b, faults.Nth(1, "Get price", faults.StaleGet))
		require.NoError(t, errorOfPut(t, b, "price"))
		synctest.Wait()
		_, err = b.Get(t.Context(), "price")
		require.ErrorIs(t, err, jetstream.ErrKeyNotFound)
		_, err = cached.Get(t.Context(), "price")
		require.ErrorIs(t, err, kv.ErrKeyNotFound)

		time.Sleep(2 * time.Minute)
		_, err = b.Get(t.Context(), "price")
		require.NoError(t, err)
		_, err = cached.Get(t.Context(), "price")
		require.NoError(t, err)
	})
}

func TestProductionDiskFails(t *testing.T) {
	ctx, disk := t.Context(), crashfs.New()
	open := func(disk *crashfs.FS) *kv.Bucket {
		db, err := kv.Open("data", kv.FileSystem(disk))
		require.NoError(t, err)
		t.Cleanup(func() { _ = db.Close() }) // the disk may be full
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
		require.NoError(t, err)
		return b
	}
	b := open(disk)
	_, err := b.PutString(ctx, "synced", "v")
	require.NoError(t, err)
	_, err = open(disk.Strict()).Get(ctx, "synced")
	require.NoError(t, err)

	var used int64
	for _, f := range disk.Files() {
		used += f.Size
	}
	disk.SetCapacity(used)
	disk.SetCopyOnWrite(1, 0)
	_, err = b.PutString(ctx, "further", "v")
	require.ErrorIs(t, err, kv.ErrNotWritten)
}

// watchRecreation returns what a watcher delivers after its bucket is deleted at revision 3. If
// writes is not 0, the bucket is recreated with that many, and gets a further write a minute later.
func watchRecreation(t require.TestingT, js jetstream.KeyValueManager, writes int, opts ...jetstream.WatchOpt) (events []string) {
	ctx := context.Background()
	put := func(b jetstream.KeyValue, key string) {
		_, err := b.PutString(ctx, key, "v")
		require.NoError(t, err)
	}
	b := productionBucket(t, js)
	put(b, "old.1")
	put(b, "old.2")
	require.NoError(t, b.Delete(ctx, "old.1"))
	w, err := b.WatchAll(ctx, opts...)
	require.NoError(t, err)
	defer func() { _ = w.Stop() }() // fails if the watcher has closed
	receive := func(d time.Duration) (texts []string) {
		for timeout := time.After(d); ; {
			select {
			case e, isOpen := <-w.Updates():
				switch {
				case !isOpen:
					return append(texts, "closed")
				case e == nil:
					texts = append(texts, "caught up")
				default:
					texts = append(texts, e.Key())
				}
			case <-timeout:
				return texts
			}
		}
	}
	receive(time.Second)

	require.NoError(t, js.DeleteKeyValue(ctx, "B"))
	if writes > 0 {
		b, err = js.CreateKeyValue(ctx, productionConfig)
		require.NoError(t, err)
	}
	for i := range writes {
		put(b, fmt.Sprint("new.", i+1))
	}
	require.Empty(t, receive(5*time.Second), "the client has not yet missed the heartbeats")
	events = receive(55 * time.Second)
	if writes > 0 {
		put(b, "later")
		events = append(events, receive(time.Second)...)
	}
	return events
}

func TestProductionRecreatesABucket(t *testing.T) {
	for name, c := range map[string]struct {
		writes int
		opts   []jetstream.WatchOpt
		want   []string
	}{
		"not recreated":  {0, nil, []string{"closed"}},
		"fewer writes":   {1, nil, nil},
		"as many writes": {3, nil, []string{"later"}},
		"more writes":    {5, nil, []string{"new.4", "new.5", "later"}},
		"ignored marker": {5, []jetstream.WatchOpt{jetstream.IgnoreDeletes()}, []string{"new.4", "new.5", "later"}},
		"no entry yet":   {2, []jetstream.WatchOpt{jetstream.UpdatesOnly()}, []string{"new.1", "new.2", "later"}},
	} {
		for place, connect := range map[string]func(*testing.T) jetstream.JetStream{
			"server":    func(t *testing.T) jetstream.JetStream { return productionClient(t, start(t, t.TempDir())) },
			"JetStream": func(t *testing.T) jetstream.JetStream { return natskvtest.JetStream(t) },
			"Link":      func(t *testing.T) jetstream.JetStream { return natskvtest.NewLink(t, nil).JetStream() },
		} {
			t.Run(name+"/"+place, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					require.Equal(t, c.want, watchRecreation(t, connect(t), c.writes, c.opts...))
				})
			})
		}
		for place, manager := range map[string]func(*explore.T) jetstream.KeyValueManager{
			"explore": func(t *explore.T) jetstream.KeyValueManager { return t.JetStream("client") },
			"explore with a connection": func(t *explore.T) jetstream.KeyValueManager {
				js, err := jetstream.New(t.JetStream("client").Conn())
				require.NoError(t, err)
				return js
			},
		} {
			t.Run(name+"/"+place, func(t *testing.T) {
				explore.Explore(t, explore.Options{}, func(t *explore.T) {
					_, _ = t.Client("client").Status(t.Context()) // gives Explore a call in either place
					if !t.Faulty() {
						require.Equal(t, c.want, watchRecreation(t, manager(t), c.writes, c.opts...))
					}
				})
			})
		}
	}
}
