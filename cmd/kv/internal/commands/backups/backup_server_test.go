package backups_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/natskv"
)

// A serverBackup is the repository and the replicas of the backup of a server.
type serverBackup struct {
	*testing.T
	url, points, replicas string
}

func newServerBackup(t *testing.T, url string) *serverBackup {
	return &serverBackup{T: t, url: url, points: filepath.Join(t.TempDir(), "points"), replicas: filepath.Join(t.TempDir(), "replicas")}
}

func (b *serverBackup) line(flags ...string) []string {
	return append([]string{"backup", b.points, "--replica-dir", b.replicas, "--keep", "1h", "--timeout", "1m"}, flags...)
}

// save adds one point.
func (b *serverBackup) save(flags ...string) clitest.Result {
	return clitest.RunOn(b.T, b.url, "", b.line(flags...)...)
}

// start runs a continuous backup. stop interrupts it, and returns its result.
func (b *serverBackup) start(flags ...string) (stop func() clitest.Result) {
	ctx, cancel := context.WithCancel(b.Context())
	result := make(chan clitest.Result, 1)
	go func() {
		var log strings.Builder
		screen := &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: &log}
		status := clitest.Run(ctx, append(b.line(flags...), "--server", b.url, "--every", "100ms"), screen)
		result <- clitest.Result{Status: status, Err: log.String()}
	}()
	stop = sync.OnceValue(func() clitest.Result {
		cancel()
		return <-result
	})
	b.Cleanup(func() { b.Log(stop().Err) })
	return stop
}

// on runs command lines on the server.
func (b *serverBackup) on(lines ...string) {
	b.Helper()
	for _, line := range lines {
		clitest.MustRunOn(b.T, b.url, line+" --timeout 1m")
	}
}

// value returns the key k of a bucket in the newest point, or in the one that flags select.
func (b *serverBackup) value(bucket string, flags ...string) string {
	return clitest.RunIn(b.T, b.points, "", append([]string{"get", bucket, "k", "--raw"}, flags...)...).Out
}

func (b *serverBackup) await(what string, holds func() bool) {
	b.Helper()
	for began := time.Now(); !holds(); time.Sleep(100 * time.Millisecond) {
		require.Less(b, time.Since(began), clitest.ClusterPatience, what)
	}
}

func (b *serverBackup) awaitValue(bucket, want string) {
	b.Helper()
	b.await(fmt.Sprintf("%s has %q", bucket, want), func() bool { return b.value(bucket) == want })
}

func (b *serverBackup) verified() clitest.Verification { return clitest.Verified(b.T, b.points) }

// restoreLost restores the last point of the first database, which is partial after an outage.
func (b *serverBackup) restoreLost() (dir string) {
	dir = b.TempDir()
	r := clitest.RunIn(b.T, dir, "", "restore", b.points, atFlag(b.verified().Spans[0].To))
	require.Contains(b, r.Err, "Restored and checked")
	return dir
}

func atFlag(t time.Time) string { return "--at=" + t.Format(time.RFC3339Nano) }

func connectTo(t testing.TB, url string) jetstream.JetStream {
	conn, err := nats.Connect(url, nats.Timeout(clitest.Patience), nats.MaxReconnects(-1), nats.PingInterval(2*time.Second))
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(clitest.Patience))
	require.NoError(t, err)
	return js
}

func TestServerBackupFollowsTheSetOfBuckets(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add stays", "put stays k 1", "add copy --mirror stays")
	stop := b.start()
	b.awaitValue("stays", "1")
	b.on("add later", "put later k first")
	b.awaitValue("later", "first")
	before := time.Now()
	b.on("del later -f")
	b.await("the deletion", func() bool { return b.value("later") == "" })
	b.on("add later", "put later k second")
	b.awaitValue("later", "second")
	b.on("put stays k last")
	r := clitest.Succeeded(t, stop())
	assert.Equal(t, 1, strings.Count(r.Err, "bucket copy is skipped: it is a mirror"), r.Err)
	assert.NotContains(t, r.Err, "Warning")
	assert.Equal(t, "last", b.value("stays"))
	assert.Equal(t, "first", b.value("later", atFlag(before)))
	assert.Len(t, b.verified().Spans, 1)
}

func TestServerBackupDownloadsOnlyTheChangesAfterARestart(t *testing.T) {
	t.Parallel()
	const size = 500_000
	server := clitest.StartNATS(t, "")
	b := newServerBackup(t, server.ClientURL())
	b.on("add B", "put B large "+strings.Repeat("x", size))
	clitest.Succeeded(t, b.save())
	b.on("put B k changed", "put B removed 1")
	stream, err := connectTo(t, b.url).Stream(t.Context(), "KV_B")
	require.NoError(t, err)
	require.NoError(t, stream.Purge(t.Context(), jetstream.WithPurgeSubject("$KV.B.removed")), "the last revision is gone")
	before, err := server.Varz(nil)
	require.NoError(t, err)
	clitest.Succeeded(t, b.save())
	after, err := server.Varz(nil)
	require.NoError(t, err)
	assert.Less(t, after.OutBytes-before.OutBytes, int64(size/2))
	assert.Equal(t, "changed", b.value("B"))
	assert.Len(t, b.verified().Spans, 1)
}

// The replica of the bucket "idle" has no revision that could contradict the new server.
func TestPointsOutliveAServerWhoseBucketsAreRecreated(t *testing.T) {
	t.Parallel()
	for _, isRestarted := range []bool{false, true} {
		t.Run(fmt.Sprint("restarted=", isRestarted), func(t *testing.T) {
			t.Parallel()
			lost, empty := clitest.StartNATS(t, ""), clitest.StartNATS(t, "")
			link := clitest.LinkTo(t, lost)
			b := newServerBackup(t, link.URL())
			b.on("add idle", "add B", "put B k good")
			stop := b.start("--timeout", "2s")
			b.await("a complete point", func() bool { return b.value("B") == "good" && b.verified().OK })
			link.Cut()
			b.await("a partial point", func() bool { return !b.verified().OK })
			if isRestarted {
				assert.NotZero(t, stop().Status, "the last point is partial")
			}
			newServerBackup(t, empty.ClientURL()).on("add idle", "add B", "put B k new", "put B k newer")
			link.Forward(empty.Addr().String())
			if isRestarted {
				stop = b.start()
			}
			b.await("a point of the new server", func() bool { return b.value("B") == "newer" && b.verified().OK })
			assert.Contains(t, stop().Err, "are kept until you delete them")
			for range 3 { // each run begins a chain, and removes those that are not held
				b.on("put B k later")
				clitest.Succeeded(t, b.save("--keep", "1ms"))
			}
			assert.Equal(t, "good", clitest.Done(t, b.restoreLost(), "", "get", "B", "k", "--raw"))
		})
	}
}

func TestPointsOutliveAServerThatReturnsFromAnOlderDisk(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	server := clitest.StartNATSIn(t, store, "")
	b := newServerBackup(t, server.ClientURL())
	b.on("add unchanged", "put unchanged k 1", "add B", "put B k old")
	clitest.StopNATS(server)
	snapshot := t.TempDir()
	require.NoError(t, os.CopyFS(snapshot, os.DirFS(store)))

	b.url = clitest.StartNATSIn(t, store, "").ClientURL()
	b.on("put B k good")
	clitest.Succeeded(t, b.save())
	b.url = clitest.StartNATSIn(t, snapshot, "").ClientURL()
	assert.Contains(t, b.save().Err, "bucket B went back from revision 2 to 1")
	for range 3 { // each run begins a chain, and removes those that are not held
		b.on("put B k later")
		clitest.Succeeded(t, b.save("--keep", "1ms"))
	}
	assert.Equal(t, "good", clitest.Done(t, b.restoreLost(), "", "get", "B", "k", "--raw"))
}

// Such a replica is stored under another name than its bucket.
func TestReplicaThatWasDownloadedAgainCanBeStale(t *testing.T) {
	t.Parallel()
	link := clitest.LinkTo(t, clitest.StartNATS(t, ""))
	b := newServerBackup(t, link.URL())
	b.on("add other", "add B", "put B k old", "put B k good")
	clitest.Succeeded(t, b.save())
	b.on("edit B -f --history 5", "put B k newer")
	stop := b.start("--timeout", "2s")
	b.await("a complete point", func() bool { return b.value("B") == "newer" && b.verified().OK })
	link.Cut()
	b.await("a partial point", func() bool { return !b.verified().OK })
	said := stop().Err
	assert.Contains(t, said, "bucket B has its state of")
	assert.NotRegexp(t, "bucket B(-| is missing)|Warning: .* kept until", said)
	assert.Equal(t, "newer", clitest.Done(t, b.restoreLost(), "", "get", "B", "k", "--raw"))
}

func TestServerBackupSkipsStreamsThatAreNoBuckets(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add B", "put B k good")
	streams := map[string]int64{"a+b": 1, "unlimited": -1}
	for name, history := range streams {
		config := jetstream.StreamConfig{Name: "KV_" + name, Subjects: []string{"$KV." + name + ".>"}, MaxMsgsPerSubject: history}
		_, err := connectTo(t, b.url).CreateStream(t.Context(), config)
		require.NoError(t, err)
	}
	said := clitest.Succeeded(t, b.save()).Err
	for name := range streams {
		assert.Contains(t, said, "bucket "+name+" is skipped")
	}
	assert.True(t, b.verified().OK)
	assert.Equal(t, "good", b.value("B"))
}

// A server of a cluster that cannot open the files of a stream does not find it, but lists it.
func TestServerBackupKeepsAListedBucketThatIsNotFound(t *testing.T) {
	t.Parallel()
	server := clitest.StartNATS(t, "")
	b := newServerBackup(t, server.ClientURL())
	b.on("add A", "put A k good", "add X")
	clitest.Succeeded(t, b.save())
	b.on("del A -f")
	link := proxy.NewSwitch(t)
	link.EditResponses = func(data []byte) []byte { return bytes.ReplaceAll(data, []byte(`["KV_X"]`), []byte(`["KV_A"]`)) }
	link.Forward(server.Addr().String())
	b.url = link.URL()
	b.await("the reason, and not a timeout", func() bool {
		r := b.save("--timeout", "2s")
		require.NotZero(t, r.Status)
		return strings.Contains(r.Err, "its stream is listed")
	})
	assert.False(t, b.verified().OK)
}

func TestServerBackupTakesOverNoOtherBuckets(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add B", "put B k good")
	clitest.Succeeded(t, b.save())
	ordinary, restored := t.TempDir(), t.TempDir()
	clitest.Done(t, ordinary, "", "add", "B")
	clitest.Done(t, ordinary, "", "put", "B", "k", "good")
	clitest.Done(t, restored, "", "restore", b.points)
	clitest.Done(t, b.replicas, "", "promote", "B")
	b.on("del B -f")
	for _, dir := range []string{ordinary, restored, b.replicas} {
		r := b.save("--replica-dir", dir)
		assert.NotZero(t, r.Status)
		assert.Contains(t, r.Err, "has the bucket B, which is not a replica of kv backup")
		assert.Equal(t, "good", clitest.Done(t, dir, "", "get", "B", "k", "--raw"))
	}
}

// The user "backup" has the permissions that the manual lists, for the bucket "open" alone.
const backupUsers = `no_auth_user: admin
authorization { users: [
	{user: admin, password: secret}
	{user: backup, password: secret, permissions: {subscribe: ["_INBOX.>"], publish: [
		"$JS.API.STREAM.NAMES", "$JS.API.STREAM.INFO.KV_open", "$JS.API.CONSUMER.CREATE.KV_open.>",
		"$JS.API.CONSUMER.DELETE.KV_open.*", "$JS.FC.KV_open.>", "$JS.FC.*.*.KV_open.>",
		"$JS.API.STREAM.INFO.KV_closed"
	]}}
]}`

func TestServerBackupOnlyReadsAndNamesAMissingPermission(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.StartNATS(t, backupUsers).ClientURL())
	user := []string{"--user", "backup", "--password", "secret"}
	b.on("add open", "put open k 1")
	clitest.Succeeded(t, b.save(user...))
	b.on("add closed", "put open k 2")
	user = append(user, "--timeout", "1s")
	b.await("the point of the other bucket", func() bool { // a busy machine can miss the timeout
		r := b.save(user...)
		require.NotZero(t, r.Status)
		return strings.Contains(r.Err, "$JS.API.CONSUMER.CREATE.KV_closed") && b.value("open") == "2"
	})
	assert.False(t, b.verified().OK)

	archive := filepath.Join(t.TempDir(), "all.tar")
	assert.NotZero(t, clitest.RunOn(t, b.url, "", append([]string{"backup", archive}, user...)...).Status)
	assert.NoFileExists(t, archive)
}

func TestServerBackupExitsWhenItsConnectionIsClosedForGood(t *testing.T) {
	t.Parallel()
	link := clitest.LinkTo(t, clitest.StartNATS(t, ""))
	b := newServerBackup(t, link.URL())
	b.on("add B", "put B k 1")
	command := clitest.StartCommand(t, b.line("--server", b.url, "--every", "100ms", "--timeout", "2s")...)
	b.awaitValue("B", "1")
	link.Forward(clitest.StartNATS(t, "authorization { token: secret }").Addr().String())
	link.Sever()
	for !strings.HasPrefix(command.Next(), "Error: ") { // earlier errors begin with their time
	}
	assert.NotZero(t, <-command.Status)
}

func TestArchiveOfAServerLeavesNoReplicas(t *testing.T) {
	b := newServerBackup(t, clitest.StartNATS(t, "").ClientURL())
	b.on("add B", "put B k 1")
	archive, temporary := filepath.Join(t.TempDir(), "all.tar"), t.TempDir()
	t.Setenv("TMPDIR", temporary)
	t.Setenv("TMP", temporary)
	clitest.Succeeded(t, clitest.RunOn(t, b.url, "", "backup", archive, "--timeout", "1m"))
	require.NoError(t, os.Remove(temporary), "it is empty again")
	assert.Equal(t, "1", clitest.Done(t, archive, "", "get", "B", "k", "--raw"))
}

func TestServerBackupRejectsIncompleteFlags(t *testing.T) {
	t.Parallel()
	b := newServerBackup(t, clitest.NotAServer(t))
	assert.Contains(t, clitest.RunOn(t, b.url, "", "backup", b.points, "--keep", "1h").Err, "needs --replica-dir")
	assert.Contains(t, clitest.RunIn(t, t.TempDir(), "", "backup", b.points, "--replica-dir", b.replicas).Err, "--replica-dir needs a server")
	assert.NoDirExists(t, b.points)
	assert.NoDirExists(t, b.replicas)
}

func TestCallsThatNeedADirectoryPointToTheChecklist(t *testing.T) {
	t.Parallel()
	db, err := natskv.OpenCluster(t.Context(), connectTo(t, clitest.StartNATS(t, "").ClientURL()))
	require.NoError(t, err)
	defer db.Close()
	_, startErr := kvbackup.Start(db, t.TempDir(), kvbackup.Options{Keep: time.Hour})
	_, shareErr := natskv.Share(db)
	for _, err := range []error{startErr, shareErr, db.Backup(t.Context(), io.Discard)} {
		assert.ErrorIs(t, err, errors.ErrUnsupported)
		assert.ErrorContains(t, err, `--server" instead`)
		assert.ErrorContains(t, err, `"Move a service" in docs/cluster.md`)
	}
}

func TestNewReplicasDoNotTakeAKeyThatTheRepositoryHasRetired(t *testing.T) {
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	clitest.MustRunOn(t, url, "add B", "put B k v")
	previous, present := strings.Repeat("01ab", 16)+"\n", strings.Repeat("23cd", 16)+"\n"
	b := newServerBackup(t, url)
	for _, keys := range []string{previous, present + previous, previous + present} {
		b.replicas = filepath.Join(t.TempDir(), "replicas")
		clitest.Succeeded(t, b.save("--key-file", clitest.TempFile(t, "key", keys)))
	}
	clitest.Done(t, b.replicas, "", "get", "B", "k", "--key-file", clitest.TempFile(t, "key", present))
}
