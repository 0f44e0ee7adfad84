//go:build unix

package backups_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/natskv"
)

// An acknowledged is a write that the service has seen succeed.
type acknowledged struct {
	key      string
	revision uint64
	at       time.Time
}

// A disaster is a service on three server processes, and its backup.
type disaster struct {
	*serverBackup
	nodes          []*node
	js             jetstream.JetStream
	db             *kv.DB
	orders, prices *kv.Bucket

	mu     sync.Mutex // guards writes
	writes []acknowledged
}

const orderTTL = time.Hour + 300*time.Millisecond

var (
	ordersConfig = kv.Config{Bucket: "orders", MaxValueSize: 5000, DeleteMarkerTTL: time.Hour}
	pricesConfig = kv.Config{Bucket: "prices"}
)

func (d *disaster) startService() {
	persist(d, func(ctx context.Context) (err error) {
		d.db, err = natskv.OpenCluster(ctx, d.js)
		return err
	})
	db := d.db
	d.Cleanup(func() { assert.NoError(d, db.Close()) })
	persist(d, func(ctx context.Context) (err error) {
		d.orders, err = d.db.EnsureBucket(ctx, ordersConfig)
		if err == nil {
			d.prices, err = d.db.EnsureBucket(ctx, pricesConfig)
		}
		return err
	})
}

// startPlainProgram is the start of a program that uses only the NATS client. It returns its setting,
// which it initializes if there is none.
func (d *disaster) startPlainProgram(initial string) (setting string) {
	persist(d, func(ctx context.Context) error {
		b, err := d.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "plain", History: 5, MaxValueSize: 1000, Replicas: 3})
		if err != nil {
			return err
		}
		if _, err := b.Create(ctx, "k", []byte(initial)); err != nil && !errors.Is(err, jetstream.ErrKeyExists) {
			return err
		}
		e, err := b.Get(ctx, "k")
		if err == nil {
			setting = string(e.Value())
		}
		return err
	})
	return setting
}

// write writes new keys until ctx is done. Every other one has a deadline.
func (d *disaster) write(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		key := fmt.Sprint("order.", i)
		op := kv.PutOp(key, []byte(key))
		if i%2 == 0 {
			op = kv.PutOp(key, []byte(key), kv.KeyTTL(orderTTL))
		}
		attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
		revisions, err := d.orders.Apply(attempt, op)
		cancel()
		if err == nil {
			d.mu.Lock()
			d.writes = append(d.writes, acknowledged{key, revisions[0], time.Now()})
			d.mu.Unlock()
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// awaitPoint waits for a write, and then for a complete point that began after it. It returns when
// that write had been acknowledged, and the time of the point.
func (d *disaster) awaitPoint() (covered, point time.Time) {
	d.Helper()
	began := time.Now()
	d.await("a write", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return len(d.writes) > 0 && d.writes[len(d.writes)-1].at.After(began)
	})
	covered = time.Now()
	point = covered
	for range 2 { // the first point can have begun earlier
		previous := point
		d.await("a complete point", func() bool {
			v := d.verified()
			point = v.Newest
			return v.OK && point.After(previous)
		})
	}
	return covered, point
}

// leader returns the server that leads a bucket, once its other replicas are current.
func (d *disaster) leader(bucket string, replicas int) (leader *node) {
	d.Helper()
	persist(d, func(ctx context.Context) error {
		stream, err := d.js.Stream(ctx, "KV_"+bucket)
		if err != nil {
			return err
		}
		cluster := stream.CachedInfo().Cluster
		i := slices.IndexFunc(d.nodes, func(n *node) bool { return n.name == cluster.Leader })
		lags := slices.ContainsFunc(cluster.Replicas, func(p *jetstream.PeerInfo) bool { return !p.Current })
		if i < 0 || lags || len(cluster.Replicas) != replicas-1 {
			return fmt.Errorf("bucket %s is not ready: %+v", bucket, cluster)
		}
		leader = d.nodes[i]
		return nil
	})
	return leader
}

// insist repeats a command that an election can interrupt.
func (d *disaster) insist(args ...string) {
	d.Helper()
	require.EventuallyWithT(d, func(c *assert.CollectT) {
		r := clitest.RunOn(d.T, d.url, "", args...)
		require.Zero(c, r.Status, r.Err)
	}, clitest.ClusterPatience, 200*time.Millisecond)
}

func (d *disaster) setPrices(value string) {
	persist(d, func(ctx context.Context) error {
		_, err := d.prices.Apply(ctx, kv.PutOp("k", []byte(value)), kv.PutOp("tea", []byte(value)))
		return err
	})
}

func (d *disaster) hasPrice(key, want string) bool {
	return clitest.RunOn(d.T, d.url, "", "get", "prices", key, "--raw").Out == want
}

// revertInPage previews and applies the rollback of the prices to a point, as the page of kv ui does.
func (d *disaster) revertInPage(point time.Time) {
	command := clitest.StartCommand(d.T, "ui", "--from", d.points, "--server", d.url)
	page := ""
	for !strings.HasPrefix(page, "http") {
		page = strings.TrimSpace(command.Next())
	}
	target := page + "back?bucket=prices&plan=&backup=" + url.QueryEscape(point.Format(time.RFC3339Nano))
	request := func(method, body string) (string, bool) {
		r, err := http.NewRequestWithContext(d.Context(), method, target, strings.NewReader(body))
		require.NoError(d, err)
		response, err := http.DefaultClient.Do(r)
		require.NoError(d, err)
		text, err := io.ReadAll(response.Body)
		require.NoError(d, errors.Join(err, response.Body.Close()))
		return string(text), response.StatusCode == http.StatusOK
	}
	d.await("the rollback in the page", func() bool {
		preview, ok := request(http.MethodGet, "")
		if ok {
			plan, err := json.Marshal(clitest.DecodeObject(d.T, preview)["plan"])
			require.NoError(d, err)
			request(http.MethodPost, string(plan))
		}
		return d.hasPrice("tea", "good")
	})
}

func TestClusterIsRestoredAfterEveryDisaster(t *testing.T) {
	t.Parallel()
	nodes, address := startNodes(t)
	d := &disaster{serverBackup: newServerBackup(t, address), nodes: nodes, js: connectTo(t, address)}
	d.startService()
	d.setPrices("good")
	d.startPlainProgram("first start")
	writing, stopWriting := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stopWriting()
	writer.Go(func() { d.write(writing) })
	stopBackup := d.start("--timeout", "3s")
	d.awaitValue("prices", "good")

	t.Log("The leader is killed, and a bucket with two replicas loses its majority.")
	killed := d.leader("orders", 3)
	placement := &jetstream.Placement{Tags: []string{"beside-" + killed.name}}
	persist(t, func(ctx context.Context) error {
		_, err := d.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "pair", Replicas: 2, Placement: placement})
		return err
	})
	d.awaitPoint()
	killed.kill()
	d.setPrices("saved")
	d.await("only that bucket is stale", func() bool {
		stale := d.verified().Stale
		return len(stale) == 1 && stale[0].Bucket == "pair" && d.value("prices") == "saved"
	})
	d.await("the survivor of the pair responds, and is not trusted", func() bool {
		r := clitest.RunOn(t, d.url, "", "backup", filepath.Join(t.TempDir(), "all.tar"), "--timeout", "1s")
		require.NotZero(t, r.Status)
		return strings.Contains(r.Err, "bucket pair (it has no leader with a majority")
	})
	killed.start(t)
	d.setPrices("good")
	d.awaitPoint()

	t.Log("The leader is frozen.")
	frozen := d.leader("orders", 3)
	alone := nodes[(slices.Index(nodes, frozen)+1)%len(nodes)]
	other := nodes[(slices.Index(nodes, frozen)+2)%len(nodes)]
	frozen.signal(t, syscall.SIGSTOP)
	persist(t, func(ctx context.Context) error {
		_, err := d.orders.PutString(ctx, "k", "during the freeze")
		return err
	})
	d.awaitValue("orders", "during the freeze")

	t.Logf("The majority is lost, and %s still responds.", alone.name)
	other.kill()
	d.await("a partial point", func() bool { return len(d.verified().Stale) >= 2 })
	frozen.signal(t, syscall.SIGCONT)
	other.start(t)
	_, good := d.awaitPoint()

	t.Log("A bad job overwrites values that have no history.")
	d.setPrices("bad")
	d.awaitValue("prices", "bad")
	d.insist("revert", "prices", "k", "--from", d.points, atFlag(good), "--force")
	d.await("the first rollback", func() bool { return d.hasPrice("k", "good") && d.hasPrice("tea", "bad") })
	d.revertInPage(good)

	t.Log("All stores are lost, and the service creates its buckets again.")
	covered, _ := d.awaitPoint()
	deadlines := map[string]time.Time{}
	for e, err := range d.orders.Entries(t.Context(), ">") {
		require.NoError(t, err)
		deadlines[e.Key] = e.Expires
	}
	for _, n := range nodes {
		n.kill()
		require.NoError(t, os.RemoveAll(n.store))
	}
	stopWriting()
	writer.Wait()
	require.NoError(t, d.db.Close())
	d.await("a partial point", func() bool { return !d.verified().OK })
	for _, n := range nodes {
		n.start(t)
	}
	d.startService()
	d.setPrices("default")
	d.awaitValue("prices", "default")

	t.Log("The cluster is restored by the steps of the manual.")
	require.NoError(t, d.db.Close())
	assert.Contains(t, stopBackup().Err, "are kept until you delete them")
	restored := d.restoreLost()
	d.await("the import", func() bool {
		r := clitest.RunOn(t, d.url, "", "import", "--from-dir", restored)
		t.Log(r.Err)
		if r.Status == cli.StatusConflict { // the service has created some buckets again
			for _, advice := range clitest.Recommended(r.Err) {
				clitest.RunWith(t, advice, "")
			}
		}
		if r.Status == 0 {
			assert.Contains(t, r.Err, "fewer than three replicas, so the loss of one server can stop them: pair\n")
		}
		return r.Status == 0
	})
	for bucket, replicas := range map[string]int{"orders": 3, "prices": 3, "plain": 3, "pair": 2} {
		d.leader(bucket, replicas)
	}
	assert.Equal(t, "first start", d.startPlainProgram("second start"))
	d.startService()
	assert.True(t, d.hasPrice("k", "good") && d.hasPrice("tea", "good"))
	assert.Equal(t, ordersConfig.MaxValueSize, d.orders.Config().MaxValueSize)
	assert.Equal(t, ordersConfig.DeleteMarkerTTL, d.orders.Config().DeleteMarkerTTL)
	for _, w := range d.writes {
		if w.at.After(covered) {
			break
		}
		e, err := d.orders.Get(t.Context(), w.key)
		require.NoError(t, err)
		require.Equal(t, w.key, string(e.Value))
		require.Equal(t, w.revision, e.Revision, w.key)
		require.WithinDuration(t, deadlines[w.key], e.Expires, time.Second, w.key)
	}
	d.await("a point of the restored cluster", func() bool { return d.save().Status == 0 })
	assert.Equal(t, "good", d.value("prices"))
}
