package main

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// plainBucket returns a server with a plain bucket that has a history and TTLs, after some steps.
func plainBucket(t *testing.T, steps ...string) *clitest.Place {
	p := clitest.NewServer(t)
	p.Step("add B --history 5 --marker-ttl 1s")
	for _, step := range steps {
		p.Step(step)
	}
	return p
}

// expiringExport returns an export whose key a has a permanent value, and then one with a TTL.
func expiringExport(t *testing.T) string {
	dir := clitest.NewDirectory(t)
	for _, step := range []string{"add B --history 5", "put B new 1", "put B a 1", "put B a 2 --ttl 1h"} {
		dir.Step(step)
	}
	return clitest.TempFile(t, "export.jsonl", dir.KV("export", "B").Out)
}

func TestTTLThatAnOlderValueOutlivesIsRejected(t *testing.T) {
	t.Parallel()
	p := plainBucket(t, "put B a 1", "put B long 1 --ttl 2h", "put B hidden 1")
	_, err := p.JetStream().Publish(t.Context(), "$KV.B.hidden", []byte("2"), jetstream.WithMsgTTL(30*time.Minute))
	require.NoError(t, err)
	for _, step := range []string{
		"put B a 2 --ttl 1h", "update B a 2 1 --ttl 1h", "put B long 2 --ttl 1h", "put B hidden 3 --ttl 1h",
		"load B --format env --ttl 1h < new=1\na=2", "load B --format env --ttl 1h --dry-run < a=2",
		"import --into B " + expiringExport(t),
	} {
		assert.Contains(t, p.Step("!"+step), "an older value would return", step)
	}
	assert.EqualValues(t, 4, p.Stream().CachedInfo().State.LastSeq, "nothing is written")

	for _, step := range []string{
		"put B long 2 --ttl 2h", "load B --format env --ttl 2h < long=3\nnew=1", "load B --format env --ttl 1h --keep < a=2",
		"del B a -f", "put B a 2 --ttl 1h", "put B a 3 --ttl 1h",
	} {
		p.Step(step)
	}
	assert.Len(t, p.History("a"), 4, "the history stays")
}

func TestImportLetsOlderValuesExpireFirst(t *testing.T) {
	t.Parallel()
	p := plainBucket(t, "import --into B "+expiringExport(t))
	history := p.History("a")
	require.Len(t, history, 2)
	assert.WithinRange(t, history[0].Expires, time.Now(), history[1].Expires)
	assert.Zero(t, p.History("new")[0].Expires)
}

func TestRollbackOfAnExpiringValueRevivesNothing(t *testing.T) {
	t.Parallel()
	for _, rollback := range []string{"undo B a", "revert B --at 2 -f"} {
		p := plainBucket(t, "put B b good --ttl 1h", "put B a good --ttl 1h", "put B b bad", "put B a bad", rollback)
		var operations []string
		history := p.History("a")
		for _, e := range history {
			operations = append(operations, e.Operation)
		}
		require.Equal(t, "PUT PUT DELETE PUT", strings.Join(operations, " "), rollback)
		assert.Equal(t, "good", *history[3].Value)
		assert.WithinDuration(t, history[0].Expires, history[3].Expires, time.Minute)
	}
}

func TestRollbackAfterATTLSuggestsNothingUseless(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	for _, step := range []string{"add B --transactions --history 3", "put B a on", "put B a off --ttl 1h"} {
		p.Step(step)
	}
	for _, step := range []string{"!undo B a", "!revert B --at 1 -f"} {
		said := p.Step(step)
		assert.Contains(t, said, "a write with a TTL", step)
		assert.NotRegexp(t, "--history|kv del", said, step)
	}
}

// The marker at revision 2 has expired, so the history of a no longer shows that a was deleted at 3.
func TestPlainBucketIsRestoredWithItsExpiredMarkers(t *testing.T) {
	t.Parallel()
	dir, b := clitest.OpenB(t, kv.Config{History: 5})
	ctx := t.Context()
	_, err := b.Apply(ctx,
		kv.PutOp("a", []byte("deleted")), kv.DeleteOp("a", kv.KeyTTL(time.Millisecond)), kv.PutOp("b", nil), kv.PutOp("a", []byte("new")))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		history, err := b.History(ctx, "a")
		return err == nil && len(history) == 2
	}, clitest.Patience, time.Millisecond)
	backup := t.TempDir() + "/backup"
	clitest.Done(t, dir, "", "export", "B", backup, "--nats")

	p := clitest.NewServer(t)
	p.Restore("B", backup)
	r := p.Try("revert", "B", "a", "--at", "3", "-f")
	assert.NotEqual(t, 0, r.Status)
	assert.NotEqual(t, cli.StatusNotFound, p.Try("get", "B", "a").Status)
	assert.Contains(t, r.Err, "cannot go back")
}
