package page

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	repo "github.com/revkv/kv/internal/outer/repository"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/natskv"
)

// restoresAfterAJob lets a job spoil a bucket "shop" that has no history, and repairs it in the page.
// save adds a point to the repository in dir.
func restoresAfterAJob(t *testing.T, browser context.Context, s *site, shop *kv.Bucket, dir string, save func()) {
	putAll(t, shop, "ann", record(9, 1), "fig", "jam", "tea")
	save()
	putAll(t, shop, "job", record(0, 1), "fig", "jam", "tea", "junk")
	save()
	putAll(t, shop, "ann", record(0, 2), "tea")
	putAll(t, shop, "ann", "paid", "order")
	save()
	s.useBackup(dir, nil)

	w := open(t, browser, s.URL()+"#bucket=shop")
	w.press("Revert from the backup…")
	w.do(chromedp.SendKeys(chromedp.CSS("input[name=only]"), "jam\r"))
	w.press("Revert the whole bucket to a point with revision 2")
	w.shows("Revert 5 keys")
	w.press("Author: job (3 of 5 keys)")
	w.shows("Left alone: 1 key written after")
	w.press("Merge with later edits")
	w.press("Revert 4 keys in the whole bucket")
	w.shows("Reverted 4 keys")
	got := map[string]string{}
	for e, err := range shop.Entries(t.Context(), ">") {
		require.NoError(t, err)
		got[e.Key] = string(e.Value)
	}
	assert.Equal(t, map[string]string{"fig": record(9, 1), "jam": record(9, 1), "tea": record(9, 2), "order": "paid"}, got)
}

func TestBrowserRestoresAServiceThatBacksItselfUp(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	dir := t.TempDir()
	s := newSite(t, func(*kv.DB) {})
	db, _ := s.startService(natskv.ShareOptions{})
	backup, err := kvbackup.Start(db, dir, kvbackup.Options{Keep: time.Hour, Every: time.Hour})
	require.NoError(t, err)
	defer func() { assert.NoError(t, backup.Close()) }()
	restoresAfterAJob(t, browser, s, bucket(t, db, "shop", 1), dir, func() {
		_, err := backup.Save(t.Context())
		require.NoError(t, err)
	})
}

// The repository is written as by "kv backup --server".
func TestBrowserRestoresAClusterFromItsRepository(t *testing.T) {
	testsize.SkipIfShort(t, "elections take seconds")
	t.Parallel()
	browser := openBrowser(t)
	nodes := clitest.StartCluster(t)
	conn, err := nats.Connect(nodes[0].Clients.Address(), nats.Timeout(time.Minute))
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute))
	require.NoError(t, err)
	var service *kv.DB
	clitest.Persist(t, func(context.Context) (err error) {
		service, err = natskv.OpenCluster(t.Context(), js, natskv.ClusterReplicas(3))
		return err
	})
	t.Cleanup(func() { _ = service.Close() })
	var shop *kv.Bucket
	clitest.Persist(t, func(ctx context.Context) (err error) {
		shop, err = service.CreateOrUpdateBucket(ctx, kv.Config{Bucket: "shop"})
		return err
	})

	server, err := backend.Connect(backend.ConnectOptions{URL: nodes[2].Clients.Address(), Timeout: time.Minute})
	require.NoError(t, err)
	t.Cleanup(func() { _ = server.Close() })
	replicaDir, dir := t.TempDir(), t.TempDir()
	db, err := kv.Open(replicaDir, kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	replicas, err := server.OpenReplicaSet(t.Context(), db, replicaDir, backend.ReplicaSetOptions{Patience: math.MaxInt64, OnClosed: func() {}})
	require.NoError(t, err)
	defer replicas.Close()
	writer, err := repo.OpenWriter(db, dir, repo.Options{Keep: time.Hour, CatchUp: replicas.CatchUp, SameStream: replicas.SameStream})
	require.NoError(t, err)
	defer func() { assert.NoError(t, writer.Close()) }()
	restoresAfterAJob(t, browser, newSiteOfServer(t, nodes[1].Clients.Address()), shop, dir, func() {
		_, err := writer.Save(t.Context())
		require.NoError(t, err)
	})
}
