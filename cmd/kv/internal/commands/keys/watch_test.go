package keys

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/bucketinfo"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/store"
)

func TestWatchResumes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := clitest.StartNATSIn(t, dir, "")
	link := clitest.LinkTo(t, server)
	clitest.MustRunOn(t, server.Addr().String(), "add B --history 5", "put B a 1")
	watch := clitest.StartCommand(t, "watch", "B", "-s", link.Address())
	watch.Expect("a: 1")

	link.Cut()
	watch.Expect("lost the connection to " + link.Address())
	clitest.MustRunOn(t, server.Addr().String(), "put B a 2", "put B a 3")
	link.Forward(server.Addr().String())
	watch.Expect("reconnected", "a: 2", "a: 3")

	link.Cut()
	clitest.StopNATS(server)
	watch.Expect("lost the connection")
	server = clitest.StartNATSIn(t, dir, "")
	clitest.MustRunOn(t, server.Addr().String(), "del B a -f")
	link.Forward(server.Addr().String())
	watch.Expect("reconnected", "DELETE B > a")

	// Revisions of another bucket do not continue those of the first.
	link.Cut()
	watch.Expect("lost the connection")
	clitest.MustRunOn(t, server.Addr().String(), "del B -f", "add B", "put B x 1", "put B x 2", "put B x 3", "put B x 4", "put B x 5")
	link.Forward(server.Addr().String())
	watch.Expect("bucket deleted")
	require.Equal(t, cli.StatusNotFound, <-watch.Status)
}

// The outage begins before the first entry, so no entry tells the watch where to resume.
func TestWatchUpdatesResumes(t *testing.T) {
	t.Parallel()
	server := clitest.StartNATS(t, "")
	link := clitest.LinkTo(t, server)
	clitest.MustRunOn(t, server.Addr().String(), "add B", "put B old 1")
	watch := clitest.StartCommand(t, "watch", "B", "--updates", "-s", link.Address())
	require.Eventually(t, func() bool {
		info, err := server.Jsz(nil)
		return err == nil && info.Consumers == 1
	}, time.Minute, 10*time.Millisecond)
	link.Cut()
	watch.Expect("lost the connection")
	clitest.MustRunOn(t, server.Addr().String(), "put B new 2")
	link.Forward(server.Addr().String())
	watch.Expect("reconnected", "new: 2")
}

// publishCopy publishes a new copy of the replica R, which stays open.
func publishCopy(t *testing.T, db *kv.DB, records ...store.Record) *kv.Replica {
	t.Helper()
	r, err := db.NewReplica(t.Context(), kv.Config{Bucket: "R"}, nil)
	require.NoError(t, err)
	applyRecords(t, r, records...)
	require.NoError(t, r.Publish())
	return r
}

func applyRecords(t *testing.T, r *kv.Replica, records ...store.Record) {
	t.Helper()
	var part kv.ReplicaPart
	for _, record := range records {
		part.Records = append(part.Records, store.Replayed{Record: record})
	}
	require.NoError(t, r.Apply(&part))
}

func putRecord(revision uint64, key, value string) store.Record {
	created := time.Date(2026, 1, 1, 0, 0, int(revision), 0, time.UTC)
	return store.Record{Revision: revision, Operation: store.Put, Key: key, Value: []byte(value), Created: created.UnixNano()}
}

func TestWatchSurvivesNewCopy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	same := putRecord(1, "same", "1")
	first := publishCopy(t, db, same, putRecord(2, "removed", "2"), putRecord(3, "changed", "3"))
	all := clitest.StartCommand(t, "watch", "R", "--dir", dir)
	all.Expect("same: 1", "removed: 2", "changed: 3")
	recent := clitest.StartCommand(t, "watch", "R", "--revision", "3", "--dir", dir)
	recent.Expect("changed: 3")

	require.NoError(t, first.Close())
	second := publishCopy(t, db, same, putRecord(4, "changed", "4"))
	for _, watch := range []*clitest.RunningCommand{all, recent} {
		watch.Expect("replaced by a new copy", "changed: 4", "PURGE R > removed")
	}
	applyRecords(t, second, putRecord(5, "later", "5"))
	all.Expect("later: 5")

	require.NoError(t, second.Close())
	require.NoError(t, db.DeleteBucket(t.Context(), "R"))
	all.Expect("bucket deleted")
}

func TestReplicaAge(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "Ordinary")
	require.NotContains(t, clitest.Done(t, dir, "", "ls")+clitest.Done(t, dir, "", "info", "Ordinary"), "  Replica")
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	r := publishCopy(t, db, putRecord(1, "a", "1"))
	require.Contains(t, clitest.Done(t, dir, "", "ls"), "age unknown")
	require.Contains(t, clitest.Done(t, dir, "", "info", "R"), "Last Synced: unknown")

	synced := time.Now().Add(-3*time.Hour - time.Minute)
	require.NoError(t, r.SetLastSynced(t.Context(), synced))
	require.Contains(t, clitest.Done(t, dir, "", "ls"), "synced 3 hours ago")
	require.Contains(t, clitest.Done(t, dir, "", "info", "R"), "Last Synced: "+ui.Time(synced)+" (3 hours ago)")
	var list []bucketinfo.Info
	require.NoError(t, json.Unmarshal([]byte(clitest.Done(t, dir, "", "ls", "--json")), &list))
	require.Nil(t, list[0].Replica)
	require.True(t, synced.Equal(list[1].Replica.LastSynced))
}

// A script can tell whether the change that it waits for has come.
func TestWatchOnceInterrupted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "B")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	screen := &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: io.Discard}
	require.Equal(t, cli.StatusDone, clitest.Run(ctx, []string{"--dir", dir, "watch", "B"}, screen))
	require.Equal(t, cli.StatusFailed, clitest.Run(ctx, []string{"--dir", dir, "watch", "B", "--once"}, screen))
}
