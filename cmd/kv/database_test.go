package main

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// No program is running, so the server keeps the expired marker and the history before it.
func TestReadersHideExpiredKeys(t *testing.T) {
	t.Parallel()
	p := newServer(t)
	p.seed()
	p.step("edit B --delete-marker-ttl 1ns")
	p.step("del B a -f")
	for _, step := range []string{"!get B a --revision 3", "!history B a", "!undo B a", "!revert B a 1 -f"} {
		p.step(step)
	}
	require.Contains(t, p.kv("watch", "B", "--history", "--once").out, "B > t: brief")
	require.Contains(t, p.step("GET events?"), `"keys":1,"revisions":7`)
	for _, text := range []string{
		p.kv("export", "B").out, p.kv("history", "B", "t", "--json").out, p.step("GET changes?"), p.step("GET value?key=t&revision=2"),
	} {
		require.Contains(t, text, "brief")
		require.NotRegexp(t, `"a"|Nats-|Revkv-|revkv\.`, text)
	}
	p.step("!update B a new 7")
	p.step("create B a new")
	require.Len(t, p.history("a"), 1)
}

// The server holds an expired value for up to a second, and then writes a marker.
func TestCreateRightAfterExpiry(t *testing.T) {
	t.Parallel()
	p := newServer(t)
	p.step("add B --transactions --marker-ttl 1h")
	p.step("put B a old --ttl 1ns")
	p.step("!get B a")
	require.NotContains(t, p.kv("export", "B", "--format", "json").out, "old")
	p.step("create B a new")
	require.Equal(t, "new", p.kv("get", "B", "a", "--raw").out)
}

// transact writes two values to bucket B in one commit.
func (p *place) transact() error {
	b, err := p.program().Bucket(p.t.Context(), "B")
	require.NoError(p.t, err)
	_, err = b.Apply(p.t.Context(), kv.PutOp("x", []byte("1")), kv.PutOp("y", []byte("2")))
	return err
}

func TestBucketIsPreparedForTransactions(t *testing.T) {
	t.Parallel()
	dir, server := newDirectory(t), newServer(t)
	require.NotContains(t, dir.kv("add", "B", "--max-value-size", "1", "--transactions").out, "Metadata")
	export := dir.kv("export", "B").out

	require.Contains(t, server.step("import < "+export), "kv edit B --transactions")
	require.ErrorContains(t, server.transact(), "kv edit B --transactions")
	require.Contains(t, server.step("!edit B --delete-marker-ttl 1h"), "--transactions")
	for _, step := range []string{"edit B --transactions", "import --transactions < " + export, "add B --transactions --max-value-size 1"} {
		require.NotRegexp(t, "--transactions|the setting", server.step(step))
		require.NoError(t, server.transact(), step)
		require.Contains(t, server.step("!put B x 12"), "the limit is 1", step)
		server.step("del B -f")
	}
}

func TestPlainBucketKeepsItsHistory(t *testing.T) {
	p := newServer(t)
	p.step("add B --history 5 --marker-ttl 1s")
	p.step("put B a old")
	require.Contains(t, p.step("put B a new --ttl 1h"), "an older value of the key can return")
	require.Len(t, p.history("a"), 2)
}

func TestDatabaseSurvivesEveryRoute(t *testing.T) {
	t.Parallel()
	origin, server := newServer(t), newServer(t)
	origin.seed()
	want := stateOf(t, origin.program(), false)
	check := func(route string) {
		require.Equal(t, want, stateOf(t, server.program(), false), route)
		require.NoError(t, server.transact(), route)
		server.step("del B -f")
	}
	for route, move := range routes {
		dir := newDirectory(t)
		assert.NotRegexp(t, "the setting|left out", move(origin, dir, "B")+move(dir, server, "B"), route)
		require.Equal(t, want, stateOf(t, dir.program(), false), route)
		check(route)
	}

	b, err := origin.program().Bucket(t.Context(), "B")
	require.NoError(t, err)
	backup := filepath.Join(t.TempDir(), "backup")
	require.NoError(t, natskv.WriteBackup(t.Context(), b, backup))
	server.restore("B", backup)
	check("WriteBackup")

	server.step("add B --transactions --history 5 --max-value-size 300 --delete-marker-ttl 50h")
	copyBucket(origin, server)
	check("Copy")
}

func copyBucket(from, to *place) {
	ctx := from.t.Context()
	source, sourceErr := from.jetStream().KeyValue(ctx, "B")
	target, targetErr := to.jetStream().KeyValue(ctx, "B")
	require.NoError(from.t, errors.Join(sourceErr, targetErr))
	_, err := natskv.Copy(ctx, target, source, natskv.KeepTTLs(), natskv.Append())
	require.NoError(from.t, err)
}

// requireNoRevival checks that the server removes no older message of key a after the newest.
func (p *place) requireNoRevival() {
	stream, err := p.jetStream().Stream(p.t.Context(), "KV_B")
	require.NoError(p.t, err)
	var removals []time.Time
	for _, e := range p.history("a") {
		m, err := stream.GetMsg(p.t.Context(), e.Revision)
		require.NoError(p.t, err)
		ttl, err := time.ParseDuration(m.Header.Get("Nats-TTL"))
		require.NoError(p.t, err, "revision %d", e.Revision)
		removals = append(removals, m.Time.Add(ttl))
	}
	for _, removal := range removals {
		require.False(p.t, removal.After(removals[len(removals)-1]))
	}
}

func TestBackupAndCopyReviveNothing(t *testing.T) {
	t.Parallel()
	dir, plain, database := newDirectory(t), newServer(t), newServer(t)
	dir.step("add B --history 5")
	dir.step("put B a old")
	dir.step("put B a new --ttl 1h")
	routes["backup and restore"](dir, plain, "B")
	require.Len(t, plain.history("a"), 2)
	plain.requireNoRevival()

	database.seed()
	copyBucket(plain, database)
	database.requireNoRevival()
}
