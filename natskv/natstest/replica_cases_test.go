package natstest

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/typed"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// TestReplicaShowsWritesInOrder has a writer that rarely pauses: it writes the same number to 20 keys in turn. So a state in which they are not in this order
// never was. A copy that misses a message which was overwritten on the way would show one.
//
// A replica holds writes back behind a hole for at most a second. In a bubble, the writer finishes
// within that time however slow the machine is.
func TestReplicaShowsWritesInOrder(t *testing.T) { synctest.Test(t, testReplicaShowsWritesInOrder) }

func testReplicaShowsWritesInOrder(t *testing.T) {
	const keys, rounds = 20, 1000
	s := start(t, t.TempDir())
	js := connectTo(t, s)
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
	require.NoError(t, err)
	for key := range keys {
		_, err := b.PutString(t.Context(), fmt.Sprint("turn.", key), "0")
		require.NoError(t, err)
	}
	db := kv.New()
	r := openReplica(t, db, connectTo(t, s))
	refresh(t, r)
	local, err := db.Bucket(t.Context(), "b")
	require.NoError(t, err)
	changes, err := local.Watch(t.Context(), ">", kv.UpdatesOnly())
	require.NoError(t, err)
	defer changes.Stop()
	written := make(chan bool)
	go func() {
		defer close(written)
		for n := 1; n <= rounds; n++ {
			for key := range keys {
				_, _ = js.PublishAsync(fmt.Sprint("$KV.b.turn.", key), fmt.Append(nil, n))
			}
			if n%20 == 0 {
				<-js.PublishAsyncComplete()
				time.Sleep(10 * time.Millisecond)
			}
		}
	}()
	seen := map[int]bool{}
	for done := false; !done; {
		_, changed, err := changes.Poll()
		require.NoError(t, err)
		if !changed {
			select {
			case <-written:
				refresh(t, r)
				done = true
			case <-changes.Ready():
			}
		}
		var n [keys]int
		for e, err := range local.Entries(t.Context(), "turn.*") {
			require.NoError(t, err)
			key, _ := strconv.Atoi(strings.TrimPrefix(e.Key, "turn."))
			n[key], _ = strconv.Atoi(string(e.Value))
		}
		if !slices.IsSortedFunc(n[:], func(a, b int) int { return b - a }) || n[0] > n[keys-1]+1 {
			t.Fatalf("the bucket never had %v", n)
		}
		seen[n[0]] = true
	}
	require.True(t, seen[rounds])
	t.Logf("%d states of %d; %+v", len(seen), rounds, r.State())
}

// newBucket returns a new bucket on a server, and the server.
func newBucket(t testing.TB, cfg jetstream.KeyValueConfig) (*server.Server, jetstream.KeyValue) {
	t.Helper()
	s := start(t, t.TempDir())
	cfg.Bucket = "b"
	b, err := connectTo(t, s).CreateKeyValue(t.Context(), cfg)
	require.NoError(t, err)
	return s, b
}

func valueOf(t testing.TB, b jetstream.KeyValue, key string) string {
	t.Helper()
	e, err := b.Get(t.Context(), key)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return "none"
	}
	require.NoError(t, err)
	return string(e.Value())
}

// TestReplicaWorksWithoutNetwork restarts a program while its server is away.
func TestReplicaWorksWithoutNetwork(t *testing.T) { synctest.Test(t, testReplicaWorksWithoutNetwork) }

func testReplicaWorksWithoutNetwork(t *testing.T) {
	store, dir := t.TempDir(), t.TempDir()
	s := start(t, store)
	var l line
	l.to(s)
	js := l.connect(t)
	_, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", History: 3})
	require.NoError(t, err)
	db, err := kv.Open(dir)
	require.NoError(t, err)
	var log bytes.Buffer
	r := openReplica(t, db, js, natskv.LogReplica(slog.New(slog.NewTextHandler(&log, nil))))
	refresh(t, r)
	putAndGet(t, r, "limit", "5")
	_, err = r.Create(t.Context(), "limit", nil)
	require.ErrorIs(t, err, jetstream.ErrKeyExists)
	eventually(t, "connected", func() bool { return r.State().Connected })

	l.to(nil)
	eventually(t, "the replica says that it is cut off", func() bool { return !r.State().Connected })
	state := r.State()
	require.True(t, state.Complete)
	require.NotEmpty(t, state.Reason)
	require.EqualValues(t, 1, state.Revision)
	require.NoError(t, r.Close())
	require.Contains(t, log.String(), "replica: interrupted")
	require.NoError(t, db.Close())
	s.Shutdown()
	s.WaitForShutdown()

	db, err = kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	r = openReplica(t, db, js)
	require.Equal(t, "5", valueOf(t, r, "limit"))
	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err = r.Update(short, "limit", []byte("6"), 1)
	require.Error(t, err, "a write without a server")
	require.ErrorIs(t, r.Refresh(short), context.DeadlineExceeded)

	l.to(start(t, store))
	eventually(t, "a write", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := r.Update(ctx, "limit", []byte("6"), 1)
		return err == nil || valueOf(t, r, "limit") == "6" // the answer to the first one may be lost
	})
	require.Equal(t, "6", valueOf(t, r, "limit"))
	require.Zero(t, r.State().Copies, "it continues where it was")
}

// TestReplicaOfAPart copies some keys only. Calls for others go to the server.
func TestReplicaOfAPart(t *testing.T) { synctest.Test(t, testReplicaOfAPart) }

func testReplicaOfAPart(t *testing.T) {
	s, b := newBucket(t, jetstream.KeyValueConfig{})
	for _, key := range []string{"a.1", "a.2", "b.1", "c"} {
		_, err := b.PutString(t.Context(), key, key)
		require.NoError(t, err)
	}
	var l line
	l.to(s)
	db := kv.New()
	r := openReplica(t, db, l.connect(t), natskv.OnlyKeys("a.*", "c"))
	refresh(t, r)
	local, err := db.Bucket(t.Context(), "b")
	require.NoError(t, err)
	st, err := local.Status(t.Context())
	require.NoError(t, err)
	require.Equal(t, 3, st.Keys)
	require.Equal(t, "b.1", valueOf(t, r, "b.1"))
	require.Equal(t, "none", valueOf(t, r, "b.2"))
	keys, err := r.Keys(t.Context())
	require.NoError(t, err)
	require.Len(t, keys, 4)
	_, err = r.PutString(t.Context(), "b.1", "new")
	require.NoError(t, err)
	putAndGet(t, r, "a.1", "new")

	l.to(nil)
	require.Equal(t, "new", valueOf(t, r, "a.1"))
	require.Equal(t, "none", valueOf(t, r, "a.3"))
	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err = r.Get(short, "b.1")
	require.ErrorIs(t, err, natskv.ErrNotCopied)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotErrorIs(t, err, jetstream.ErrKeyNotFound)
	_, err = r.Keys(short)
	require.ErrorIs(t, err, natskv.ErrNotCopied)
	lister, err := r.ListKeysFiltered(t.Context(), "a.*", "c")
	require.NoError(t, err)
	var names []string
	for key := range lister.Keys() {
		names = append(names, key)
	}
	require.ElementsMatch(t, []string{"a.1", "a.2", "c"}, names)

	l.to(s)
	require.NoError(t, r.Close())
	r = openReplica(t, db, l.connect(t)) // of all keys: the part serves reads until the new copy is complete
	require.True(t, r.State().Complete)
	require.Equal(t, "new", valueOf(t, r, "b.1"))
	refresh(t, r)
	l.to(nil)
	require.Equal(t, "new", valueOf(t, r, "b.1"))
}

func TestReplicaRejectsBadInput(t *testing.T) {
	t.Parallel()
	s, _ := newBucket(t, jetstream.KeyValueConfig{})
	js, db := connectTo(t, s), kv.New()
	open := func(name string, opts ...natskv.ReplicaOption) error {
		_, err := natskv.OpenReplica(t.Context(), db, js, name, opts...)
		return err
	}
	require.ErrorIs(t, open("a b"), jetstream.ErrInvalidBucketName)
	require.ErrorIs(t, open("missing"), jetstream.ErrBucketNotFound)
	require.ErrorIs(t, open("b", natskv.OnlyKeys("a..b")), kv.ErrInvalidPattern)
	require.ErrorIs(t, open("b", natskv.OnlyKeys("a.*", "a.1")), kv.ErrOverlappingPatterns)
	require.Error(t, open("b", natskv.OnlyKeys()))
	_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
	require.ErrorIs(t, open("b"), kv.ErrNotReplica)
	require.NoError(t, db.DeleteBucket(t.Context(), "b"))
	r := openReplica(t, db, js, nil, natskv.LogReplica(nil))
	refresh(t, r)
	require.ErrorIs(t, open("b"), kv.ErrReplica, "it is open")
	_, err = natskv.New(db).UpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
	require.ErrorIs(t, err, kv.ErrReplica)
	local, err := natskv.New(db).KeyValue(t.Context(), "b")
	require.NoError(t, err)
	_, err = local.PutString(t.Context(), "k", "v")
	require.ErrorIs(t, err, kv.ErrReplica)
	require.NoError(t, r.Close())
	_, err = db.Promote(t.Context(), "b")
	require.NoError(t, err)
	_, err = local.PutString(t.Context(), "k", "v")
	require.NoError(t, err)
	require.NoError(t, r.Close(), "a second time")

	db = kv.New()
	r = openReplica(t, db, js)
	refresh(t, r)
	require.NoError(t, db.Close())
	require.ErrorIs(t, r.Refresh(t.Context()), kv.ErrClosed)
	_, err = r.Get(t.Context(), "k")
	require.ErrorIs(t, err, nats.ErrConnectionClosed, "as with natskv.New")
}

// TestReplicaExpires plays random writes with TTLs and without, and interrupts the replica. Then both end with the same revisions.
func TestReplicaExpires(t *testing.T) {
	t.Parallel()
	for i := range uint64(4) {
		seed := *seed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, 3))
			cfg := jetstream.KeyValueConfig{History: uint8(1 + seed%3), LimitMarkerTTL: time.Second}
			if seed%2 == 0 {
				cfg.TTL = 2 * time.Second
			}
			s, b := newBucket(t, cfg)
			var l line
			l.to(s)
			r := openReplica(t, kv.New(), l.connect(t))
			for range 150 {
				key := fmt.Sprint("k", rng.IntN(8))
				switch n := rng.IntN(20); {
				case n < 6:
					_, _ = b.PutString(t.Context(), key, fmt.Sprint(n))
				case n < 9:
					_ = b.Delete(t.Context(), key)
				case n < 16: // which fails if the key exists
					_, _ = b.Create(t.Context(), key, nil, jetstream.KeyTTL(time.Duration(1+rng.IntN(2))*time.Second))
				case n < 17:
					_ = b.Purge(t.Context(), key, jetstream.PurgeTTL(time.Second))
				case n < 18:
					l.to(nil)
				default:
					l.to(s)
				}
				time.Sleep(time.Duration(rng.IntN(40)) * time.Millisecond) // so that some keys expire
			}
			l.to(s)
			eventually(t, "both have the same", func() bool {
				refresh(t, r)
				return stateOf(t, b, ">") == stateOf(t, r, ">")
			})
			require.EqualValues(t, 1, r.State().Copies)
		})
	}
}

// TestReplicaSurvivesPowerCuts cuts the power of the replica's machine at random calls to the disk. What the next start finds is a state that the bucket had.
func TestReplicaSurvivesPowerCuts(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(*seed, 1))
	s, b := newBucket(t, jetstream.KeyValueConfig{History: 2})
	js, disk, states := connectTo(t, s), crashfs.New(), map[string]bool{"": true}
	for round := range 20 {
		db, err := kv.Open("dir", kv.FileSystem(disk))
		require.NoError(t, err)
		if local, err := natskv.New(db).KeyValue(t.Context(), "b"); err == nil { // before it changes again
			require.Contains(t, states, stateOf(t, local, ">"))
		}
		r := openReplica(t, db, js)
		if round%4 == 1 { // on a busy machine too there is a copy that the cut can hurt
			refresh(t, r)
		}
		disk.StopAt(disk.Calls() + 1 + rng.IntN(40))
		for i := range 20 {
			key := fmt.Sprint("k", rng.IntN(5))
			if i%4 == 0 {
				require.NoError(t, b.Delete(t.Context(), key))
			} else {
				_, err := b.Put(t.Context(), key, fmt.Append(nil, i))
				require.NoError(t, err)
			}
			states[stateOf(t, b, ">")] = true
		}
		_ = r.Close()
		_ = db.Close()
		disk = disk.Strict()
	}
	db, err := kv.Open("dir", kv.FileSystem(disk))
	require.NoError(t, err)
	defer db.Close()
	r := openReplica(t, db, js)
	refresh(t, r)
	require.Equal(t, stateOf(t, b, ">"), stateOf(t, r, ">"))
}

// TestReplicaWithOtherPackages uses a replica where they take a bucket.
func TestReplicaWithOtherPackages(t *testing.T) {
	t.Parallel()
	s, b := newBucket(t, jetstream.KeyValueConfig{})
	var l line
	l.to(s)
	r := openReplica(t, kv.New(), l.connect(t))
	refresh(t, r)

	numbers := typed.New[int](r)
	_, err := numbers.Put(t.Context(), "n", 1)
	require.NoError(t, err)
	_, err = numbers.Edit(t.Context(), "n", func(e typed.Entry[int]) (int, error) { return e.Value + 1, nil })
	require.NoError(t, err)
	require.Equal(t, "2", valueOf(t, b, "n"))

	faulty := faults.Wrap(r, faults.Nth(1, "Put", faults.Fail(errors.New("injected"))))
	_, err = faulty.PutString(t.Context(), "n", "3")
	require.EqualError(t, err, "injected")
	require.Equal(t, "2", valueOf(t, faulty, "n"))

	held, err := lease.Acquire(t.Context(), r, "leader", lease.Options{Holder: "ann"})
	require.NoError(t, err)
	refresh(t, r)
	l.to(nil)
	require.NotEmpty(t, valueOf(t, r, "leader"))
	for _, behind := range []jetstream.KeyValue{r, faulty} { // the copy would say that ann has it
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		_, err = lease.Holder(ctx, behind, "leader")
		cancel()
		require.Error(t, err)
	}
	l.to(s)
	refresh(t, r) // an earlier request could be lost with the old connection
	require.NoError(t, held.Release(t.Context()))
	holder, err := lease.Holder(t.Context(), r, "leader")
	require.NoError(t, err)
	require.Empty(t, holder)
}

// TestReplicaPermissions has a client with the permissions that docs/natskv.md lists.
func TestReplicaPermissions(t *testing.T) { synctest.Test(t, testReplicaPermissions) }

func testReplicaPermissions(t *testing.T) {
	page, err := os.ReadFile("../../docs/natskv.md")
	require.NoError(t, err)
	_, text, _ := strings.Cut(string(page), "permissions: {")
	text, _, _ = strings.Cut(text, "}")
	subjects := func(direction string) (list []string) {
		_, text, _ := strings.Cut(text, direction+": [")
		text, _, _ = strings.Cut(text, "]")
		for _, quoted := range regexp.MustCompile(`"[^"]+"`).FindAllString(text, -1) {
			list = append(list, strings.ReplaceAll(strings.Trim(quoted, `"`), "settings", "b"))
		}
		require.NotEmpty(t, list)
		return list
	}
	s := startWith(t, &server.Options{
		JetStream: true,
		Users: []*server.User{{Username: "admin", Password: "p"}, {Username: "edge", Password: "p", Permissions: &server.Permissions{
			Publish: &server.SubjectPermission{Allow: subjects("publish")}, Subscribe: &server.SubjectPermission{Allow: subjects("subscribe")},
		}}},
	})
	violations := make(chan error, 100)
	connect := func(user string) jetstream.JetStream {
		nc, err := nats.Connect("", nats.InProcessServer(s), nats.UserInfo(user, "p"),
			nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err }))
		require.NoError(t, err)
		t.Cleanup(nc.Close)
		return jetStream(t, nc)
	}
	b, err := connect("admin").CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "k", "v")
	require.NoError(t, err)
	db := kv.New()
	for range 2 { // the second one continues with the copy
		r := openReplica(t, db, connect("edge"))
		require.Equal(t, "v", valueOf(t, r, "k"))
		refresh(t, r)
		putAndGet(t, r, "k", "v")
		require.NoError(t, r.PurgeDeletes(t.Context()))
		require.NoError(t, r.Close())
	}
	select {
	case err := <-violations:
		t.Fatal(err)
	default:
	}
}

var withCluster = flag.Bool("cluster", false, "run TestReplicaOfACluster, which needs a machine that is not busy")

// TestReplicaOfACluster has a bucket with three copies on three servers. One of them restarts while clients write.
func TestReplicaOfACluster(t *testing.T) {
	if !*withCluster {
		t.Skip("needs -cluster")
	}
	cluster := startThreeServers(t)
	connect := func() jetstream.JetStream {
		nc, err := nats.Connect(cluster.URL(0), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))
		require.NoError(t, err)
		t.Cleanup(nc.Close)
		js, err := jetstream.New(nc) // which does not wait for long if a server that ends has the request
		require.NoError(t, err)
		return js
	}
	js := connect()
	var b jetstream.KeyValue
	eventually(t, "the cluster has a bucket", func() bool {
		return briefly(t, func(ctx context.Context) (err error) {
			b, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "b", Replicas: 3, History: 2})
			return err
		}) == nil
	})
	r := openReplica(t, kv.New(), connect())
	rng := rand.New(rand.NewPCG(*seed, 2))
	for round := range 3 {
		for i := range 60 {
			key := fmt.Sprint("k", rng.IntN(20))
			_ = briefly(t, func(ctx context.Context) error { // some fail while there is no leader
				if i%10 == 0 {
					return b.Purge(ctx, key)
				}
				_, err := b.Put(ctx, key, fmt.Append(nil, i))
				return err
			})
			if i == 20 && round > 0 {
				require.NoError(t, cluster.Nodes[round].Shutdown())
			}
			if i == 40 && round > 0 {
				require.NoError(t, cluster.Nodes[round].Start(t.Context()))
			}
		}
		refresh(t, r)
		eventually(t, "the replica is the same", func() bool { // the watcher of the client can ask a server that is behind
			refresh(t, r)
			return stateOf(t, b, ">") == stateOf(t, r, ">")
		})
	}
	require.EqualValues(t, 1, r.State().Copies)
}
