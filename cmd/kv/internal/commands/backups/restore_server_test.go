package backups_test

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func streamConfig(t *testing.T, js jetstream.JetStream, bucket string) jetstream.StreamConfig {
	t.Helper()
	stream, err := js.Stream(t.Context(), "KV_"+bucket)
	require.NoError(t, err)
	return stream.CachedInfo().Config
}

func editStream(t *testing.T, js jetstream.JetStream, bucket string, edit func(*jetstream.StreamConfig)) {
	t.Helper()
	config := streamConfig(t, js, bucket)
	edit(&config)
	_, err := js.UpdateStream(t.Context(), config)
	require.NoError(t, err)
}

func TestBucketsReturnWithTheirSettings(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	lost := connectTo(t, b.url)
	plain := []jetstream.KeyValueConfig{
		{Bucket: "cache", Storage: jetstream.MemoryStorage},
		{Bucket: "sessions", TTL: time.Hour, LimitMarkerTTL: time.Minute},
		{Bucket: "sized", History: 5, MaxValueSize: 100, MaxBytes: 1 << 20, Compression: true, Description: "d", Metadata: map[string]string{"a": "b"}},
		{Bucket: "announced", RePublish: &jetstream.RePublish{Source: ">", Destination: "news.>"}},
	}
	for _, c := range plain {
		_, err := lost.CreateKeyValue(t.Context(), c)
		require.NoError(t, err)
	}
	b.on("add capped", "add exempt --ttl 1m --marker-ttl 1m", "add evicting --evict --max-bucket-size 200", "add all --source sized",
		"add database --transactions --max-value-size 100 --delete-marker-ttl 1h")
	editStream(t, lost, "capped", func(c *jetstream.StreamConfig) {
		c.MaxMsgs, c.MaxConsumers, c.AllowDirect, c.DiscardNewPerSubject = 10, 20, false, true
		c.ConsumerLimits.MaxAckPending = 5000
	})
	editStream(t, lost, "exempt", func(c *jetstream.StreamConfig) { c.MaxAge = time.Hour })
	_, err := lost.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.exempt.forever", Header: nats.Header{"Nats-TTL": {"never"}}})
	require.NoError(t, err)
	buckets := []string{"cache", "sessions", "sized", "announced", "capped", "exempt", "evicting", "database"}
	for _, name := range buckets {
		b.on("put " + name + " k v")
	}
	b.on("put evicting large "+strings.Repeat("x", 120), "put evicting k v")
	clitest.Succeeded(t, b.save())

	server := clitest.NewServer(t)
	said := server.KV("import", "--from-dir", b.points).Err
	assert.Contains(t, said, "in bucket all, the move changes the setting sources from")
	assert.Equal(t, 1, strings.Count(said, "Note:"), said)
	for _, name := range buckets {
		assert.Equal(t, streamConfig(t, lost, name), streamConfig(t, server.JetStream(), name))
		assert.Equal(t, "v", server.KV("get", name, "k", "--raw").Out)
	}
	exempt, err := server.JetStream().Stream(t.Context(), "KV_exempt")
	require.NoError(t, err)
	forever, err := exempt.GetMsg(t.Context(), 1)
	require.NoError(t, err)
	assert.Equal(t, "never", forever.Header.Get("Nats-TTL"))
	for _, c := range plain {
		_, err := server.JetStream().CreateKeyValue(t.Context(), c)
		assert.NoError(t, err, c.Bucket)
	}
	assert.NotContains(t, server.KV("import", "--from-dir", b.points).Err, "Moved")

	server.KV("del", "cache", "--force")
	server.KV("import", "cache", "--from-dir", b.points, "--transactions")
	assert.True(t, streamConfig(t, server.JetStream(), "cache").AllowAtomicPublish)
	assert.Contains(t, clitest.NewOwnServer(t).KV("import", "capped", "--from-dir", b.points).Err, "max_msgs from 10 to none")
}

func TestPlacementLosesItsClusterButNotItsTags(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL()) // a single server accepts any placement
	placements := map[string]*jetstream.Placement{"named": {Cluster: "lost"}, "same": {Cluster: "c"}, "tagged": {Cluster: "lost", Tags: []string{"eu"}}}
	for name, placement := range placements {
		_, err := connectTo(t, b.url).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: name, Placement: placement})
		require.NoError(t, err)
	}
	clitest.Succeeded(t, b.save())
	url := clitest.StartCluster(t)[0].Server.ClientURL()
	js := connectTo(t, url)
	clitest.Persist(t, func(ctx context.Context) error {
		_, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "ready", Replicas: 3})
		return err
	})

	r := clitest.RunOn(t, url, "", "import", "--from-dir", b.points, "--timeout", "1m")
	assert.Equal(t, cli.StatusFailed, r.Status)
	assert.Contains(t, r.Err, `in bucket named, the move changes the setting placement from {"cluster":"lost"} to none`)
	assert.Contains(t, r.Err, `move bucket "tagged": its placement needs running servers with the tags ["eu"]`)
	assert.NotContains(t, r.Err, "ClusterReplicas")
	assert.Contains(t, r.Err, "failed for 1 of 3 buckets")
	assert.Equal(t, placements["same"], streamConfig(t, js, "same").Placement)
}

func TestPromotedBucketMovesAsALocalOne(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add B", "put B k 1")
	editStream(t, connectTo(t, b.url), "B", func(c *jetstream.StreamConfig) { c.MaxMsgs = 1 })
	clitest.Succeeded(t, b.save())
	restored, server := clitest.NewDirectory(t), clitest.NewServer(t)
	restored.KV("restore", b.points)
	restored.KV("promote", "B")
	restored.KV("put", "B", "other", "2")
	assert.Contains(t, server.KV("import", "--from-dir", restored.Dir).Err, "max_msgs from 1 to none")
	assert.Equal(t, "1", server.KV("get", "B", "k", "--raw").Out)
	assert.True(t, streamConfig(t, server.JetStream(), "B").AllowAtomicPublish)
}

func TestPartialPointIsImportedWithAnError(t *testing.T) {
	t.Parallel()
	link := clitest.LinkTo(t, clitest.StartNATS(t, ""))
	b := newServerBackup(t, link.URL())
	b.on("add A", "add B", "put B k good")
	stop := b.start("--timeout", "2s")
	b.await("a complete point", func() bool { return b.value("B") == "good" && b.verified().OK })
	link.Cut()
	b.await("a partial point", func() bool { return len(b.verified().Stale) == 2 })
	stop()
	server := clitest.NewServer(t)
	r := server.Try("import", "--from-dir", b.points)
	assert.Equal(t, cli.StatusFailed, r.Status)
	assert.Contains(t, r.Err, "some buckets could not be backed up")
	assert.Contains(t, r.Err, "nothing to repeat")
	assert.Equal(t, "good", server.KV("get", "B", "k", "--raw").Out)
}

func TestImportWarnsOfAPointAfterALoss(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add B", "put B k good")
	clitest.Succeeded(t, b.save())
	server := clitest.NewServer(t)
	b.url = server.Conn.ConnectedUrl()
	b.on("add B")
	clitest.Succeeded(t, b.save())

	r := server.Try("import", "--from-dir", b.points)
	assert.Equal(t, cli.StatusFailed, r.Status)
	assert.Contains(t, r.Err, "lack 1 key in 1 bucket: B")
	b.on("put B unsaved new")
	r = server.Try("import", "--from-dir", b.points)
	assert.Equal(t, cli.StatusConflict, r.Status)
	advice := clitest.Recommended(r.Err)
	require.Len(t, advice, 1)
	clitest.Succeeded(t, clitest.RunWith(t, append(advice[0], "--force", "--timeout", "1m"), ""))
	assert.Equal(t, "new", server.KV("get", "B", "unsaved", "--raw").Out)
	assert.Equal(t, "good", server.KV("get", "B", "k", "--raw").Out)
}

func TestBucketWithALongHistoryFailsTheBackup(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add audit", "put audit k good")
	editStream(t, connectTo(t, b.url), "audit", func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = 100 })
	archive := filepath.Join(t.TempDir(), "all.tar")
	b.await("the reason, and not a timeout", func() bool {
		r := clitest.RunOn(t, b.url, "", "backup", archive, "--timeout", "1s")
		require.NotZero(t, r.Status)
		return strings.Contains(r.Err, "bucket audit (its history is 100")
	})
	b.on("edit audit --history 64 --force", "backup "+filepath.ToSlash(archive))
	assert.Equal(t, "good", clitest.Done(t, archive, "", "get", "audit", "k", "--raw"))
}

func TestArchiveHasTheOtherBucketsBesideALongHistory(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add long", "put long k outdated", "add B", "put B k good")
	clitest.Succeeded(t, b.save()) // leaves a replica of both
	editStream(t, connectTo(t, b.url), "long", func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = 100 })
	archive := filepath.Join(t.TempDir(), "all.tar")
	r := clitest.RunOn(t, b.url, "", "backup", archive, "--replica-dir", b.replicas, "--timeout", "1m")
	assert.Equal(t, cli.StatusFailed, r.Status)
	assert.Contains(t, r.Err, "the archive was written, but lacks bucket long (its history is 100")
	assert.Equal(t, "good", clitest.Done(t, archive, "", "get", "B", "k", "--raw"))
	assert.Equal(t, cli.StatusNotFound, clitest.RunIn(t, archive, "", "get", "long", "k").Status)
}

func TestStreamThatIsNoBucketDoesNotStopABackup(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add B", "put B k good")
	js := connectTo(t, b.url)
	sources := []*jetstream.StreamSource{{Name: "KV_B"}}
	for _, stream := range []jetstream.StreamConfig{
		{Name: "KV_B_AUDIT", Sources: sources, MaxMsgsPerSubject: 1000},
		{Name: "KV_B_RECENT", Sources: sources, MaxMsgsPerSubject: 10},
		{Name: "KV_B_ALL", Sources: sources},
		{Name: "KV_events", Subjects: []string{"events.>"}, MaxMsgsPerSubject: 1000},
		{Name: "KV_news", Subjects: []string{"news.>"}, MaxMsgsPerSubject: 10},
	} {
		_, err := js.CreateStream(t.Context(), stream)
		require.NoError(t, err)
	}
	for _, subject := range []string{"events.1", "news.1"} {
		_, err := js.Publish(t.Context(), subject, nil)
		require.NoError(t, err)
	}
	archive := filepath.Join(t.TempDir(), "all.tar")
	r := clitest.Succeeded(t, clitest.RunOn(t, b.url, "", "backup", archive, "--timeout", "1m"))
	assert.Contains(t, r.Err, "bucket B_AUDIT is skipped")
	assert.Equal(t, "good", clitest.Done(t, archive, "", "get", "B", "k", "--raw"))
	clitest.Succeeded(t, b.save())
}

func TestPointsHaveChangesThatTakeNoRevision(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add B", "put B first 1", "put B k purged", "put B last 1")
	stop := b.start()
	b.awaitValue("B", "purged")
	stream, err := connectTo(t, b.url).Stream(t.Context(), "KV_B")
	require.NoError(t, err)
	require.NoError(t, stream.Purge(t.Context(), jetstream.WithPurgeSubject("$KV.B.k")))
	b.on("edit B --description changed")
	clitest.Succeeded(t, stop())
	assert.Empty(t, b.value("B"))
	assert.Contains(t, clitest.Done(t, b.points, "", "info", "B"), "changed")
}

func TestIdleBucketCostsOneRequestForEachPoint(t *testing.T) {
	t.Parallel()
	const rounds = 15
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add B", "put B k 1")
	b.start()
	b.awaitValue("B", "1")
	requests, err := connectTo(t, b.url).Conn().SubscribeSync("$JS.API.STREAM.>")
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), clitest.ClusterPatience)
	defer cancel()
	counts, began := map[string]int{}, time.Now()
	for counts["$JS.API.STREAM.NAMES"] < rounds {
		m, err := requests.NextMsgWithContext(ctx)
		require.NoError(t, err)
		counts[m.Subject]++
	}
	assert.Less(t, counts["$JS.API.STREAM.INFO.KV_B"], rounds*3/2+int(time.Since(began)/(2*time.Second))) // the replica checks too
}
