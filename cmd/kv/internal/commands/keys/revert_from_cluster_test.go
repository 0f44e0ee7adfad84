//go:build unix

package keys

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/natskv"
)

// protect is a program's own continuous backup of a cluster, without "kv backup --server".
func protect(ctx context.Context, db *kv.DB, js jetstream.JetStream, repository string) (*kvbackup.Backup, error) {
	replica, err := natskv.OpenReplica(ctx, db, js, "shop") // one for each bucket
	if err != nil {
		return nil, err
	}
	if err := replica.Refresh(ctx); err != nil { // waits for the download
		return nil, err
	}
	return kvbackup.Start(db, repository, kvbackup.Options{Keep: 24 * time.Hour})
}

func TestRecordsAreMergedOnThreeReplicas(t *testing.T) {
	t.Parallel()
	nodes := clitest.StartCluster(t)
	conn, err := nats.Connect(nodes[0].Server.ClientURL(), nats.Timeout(time.Minute))
	require.NoError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	require.NoError(t, err)
	var b jetstream.KeyValue
	clitest.Persist(t, func(ctx context.Context) (err error) {
		b, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", History: 64, Replicas: 3})
		return err
	})
	for _, w := range []struct{ job, value string }{{"import", recordOf(9, 1)}, {"sweeper", recordOf(0, 1)}, {"none", recordOf(0, 2)}} {
		clitest.Persist(t, func(ctx context.Context) error {
			_, err := js.PublishMsg(ctx, &nats.Msg{Subject: "$KV.B.a", Data: []byte(w.value), Header: nats.Header{"Job": {w.job}}})
			return err
		})
	}
	p := &clitest.Place{T: t, Flags: []string{"--server", nodes[1].Server.ClientURL(), "--timeout", "1m"}}
	require.EventuallyWithT(t, func(c *assert.CollectT) { // an election can interrupt it
		r := p.Try("revert", "B", "--at", "1h", "--by", jobHeader, "--merge", "--force")
		require.Zero(c, r.Status, r.Err)
		e, err := b.Get(t.Context(), "a")
		require.NoError(c, err)
		require.Equal(c, recordOf(9, 2), string(e.Value()))
	}, clitest.ClusterPatience, time.Second)
}

func TestClusterIsRevertedFromTheBackupOfAReplica(t *testing.T) {
	t.Parallel()
	nodes := clitest.StartCluster(t)
	url := nodes[0].Server.ClientURL()
	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	require.NoError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	require.NoError(t, err)
	var cluster *kv.DB
	clitest.Persist(t, func(ctx context.Context) (err error) {
		cluster, err = natskv.OpenCluster(ctx, js)
		return err
	})
	defer cluster.Close()
	var shop *kv.Bucket
	clitest.Persist(t, func(ctx context.Context) (err error) {
		shop, err = cluster.CreateBucket(ctx, kv.Config{Bucket: "shop"})
		return err
	})
	write := func(ops ...kv.Op) {
		clitest.Persist(t, func(ctx context.Context) error {
			_, err := shop.Apply(ctx, ops...)
			return err
		})
	}
	good, bad := []byte("good"), []byte("bad")
	author := map[string][]string{"Author": {"ann"}}
	write(kv.PutOp("price.tea", good, kv.Headers(author)), kv.PutOp("price.milk", good), kv.PutOp("price.rice", good),
		kv.PutOp("price.offer", good, kv.KeyTTL(time.Hour+time.Millisecond)), kv.PutOp("visits", good))

	dir, points := t.TempDir(), t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	backup, err := protect(t.Context(), db, js, points)
	require.NoError(t, err)
	defer backup.Close()
	save := func(value []byte) time.Time { // once the replica has a value of the key "visits"
		write(kv.PutOp("visits", value))
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			require.Equal(c, string(value), clitest.RunIn(t, dir, "", "get", "shop", "visits", "--raw").Out)
		}, clitest.ClusterPatience, 10*time.Millisecond)
		at, err := backup.Save(t.Context())
		require.NoError(t, err)
		return at
	}
	before := save([]byte("1"))
	offer, err := shop.Get(t.Context(), "price.offer")
	require.NoError(t, err)
	write(kv.PutOp("price.tea", bad), kv.DeleteOp("price.milk"), kv.PutOp("price.new", bad), kv.PutOp("price.offer", bad))
	save([]byte("2"))

	p := &clitest.Place{T: t, Flags: []string{"--server", nodes[1].Server.ClientURL(), "--timeout", "1m"}}
	require.Regexp(t, `Replicas: 3`, p.KV("info", "shop").Out)
	revert := []string{"revert", "shop", "price.>", "--from", points, "--at", before.Format(time.RFC3339Nano), "--force"}
	require.EventuallyWithT(t, func(c *assert.CollectT) { // an election can interrupt it
		r := p.Try(revert...)
		require.Zero(c, r.Status, r.Err)
		assert.NotContains(t, strings.Replace(r.Err, "Note: headers are copied from earlier revisions: Author.", "", 1), "Note")
	}, clitest.ClusterPatience, time.Second)
	require.Contains(t, p.KV(revert...).Err, "Nothing is different")

	require.EventuallyWithT(t, func(c *assert.CollectT) {
		state := map[string]kv.Entry{}
		values := map[string]string{}
		for e, err := range shop.Entries(t.Context(), ">") {
			require.NoError(c, err)
			state[e.Key], values[e.Key] = e, string(e.Value)
		}
		want := map[string]string{"price.tea": "good", "price.milk": "good", "price.rice": "good", "price.offer": "good", "visits": "2"}
		require.Equal(c, want, values)
		require.Equal(c, author, state["price.tea"].Headers)
		require.Less(c, state["price.rice"].Revision, offer.Revision, "an unchanged key is not written")
		require.WithinDuration(c, offer.Expires, state["price.offer"].Expires, time.Second)
	}, clitest.Patience, 100*time.Millisecond)
	require.NoError(t, errors.Join(backup.Close(), db.Close()))

	// After the loss of all servers, the restored replica is the source of an import.
	restored := filepath.Join(t.TempDir(), "restored")
	clitest.Done(t, restored, "", "restore", points, "--at", before.Format(time.RFC3339Nano))
	fresh := clitest.NewServer(t)
	fresh.KV("import", "shop", "--from-dir", restored, "--replicas", "1")
	require.Equal(t, "good", fresh.KV("get", "shop", "price.milk", "--raw").Out)
}
