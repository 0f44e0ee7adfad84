package tests_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/apitest"
)

func TestChangesSinceListsChangedKeysInPages(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{History: 5})
	writeOps(t, b, kv.PurgeOp("absent"), kv.PutOp("deleted", nil), kv.PutOp("same", nil))
	then := revise(t, b, "updated", "old")
	writeOps(t, b, kv.DeleteOp("absent"), kv.DeleteOp("deleted"), kv.PutOp("same", nil))
	apitest.Put(t, b, "created", "updated")

	page, err := b.ChangesSince(t.Context(), ">", then, kv.Limit(2))
	require.NoError(t, err)
	require.Len(t, page, 2)
	require.Equal(t, kv.Entry{Bucket: "B", Key: "created", Value: []byte{}, Operation: kv.Purge}, page[0].Before)
	require.Equal(t, "deleted", page[1].Now.Key)

	page, err = b.ChangesSince(t.Context(), ">", then, kv.Limit(2), kv.After("deleted"))
	require.NoError(t, err)
	require.Len(t, page, 1)
	require.Equal(t, "old", string(page[0].Before.Value))
}

func TestChangesSinceRejectsMetaOnly(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	require.ErrorIs(t, errOf(b.ChangesSince(t.Context(), ">", 0, kv.MetaOnly())), kv.ErrInvalidOption)
}

func TestChangesSinceWarnsOfOtherKeysOnlyWithAWildcard(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	apitest.Put(t, b, "deleted", "price", "price")
	writeOps(t, b, kv.DeleteOp("deleted"))
	require.NoError(t, b.PurgeDeletes(t.Context(), 0))

	const warning = "it can also lack the state of"
	require.ErrorContains(t, errOf(b.ChangesSince(t.Context(), ">", 2)), warning)
	_, err := b.ChangesSince(t.Context(), "price", 2)
	require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	require.NotContains(t, err.Error(), warning)
}

func TestChangesSinceSaysWhyAClusterLacksTheHistory(t *testing.T) {
	b := new(fakeCluster).bucket(t)
	apitest.Put(t, b, "lease", "token")
	revise(t, b, "lease", "new", kv.KeyTTL(time.Hour))
	revise(t, b, "token", "new", kv.KeyTTL(time.Hour))
	require.ErrorContains(t, errOf(b.ChangesSince(t.Context(), ">", 2)), "revision 3 is a write with a TTL")
}

func TestUndoNamesItselfIfTheChangeIsUnknown(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	apitest.Put(t, b, "price", "price")
	require.ErrorContains(t, errOf(b.Undo(t.Context(), "price", 2)), `kv: undo: the value of "price"`)
}

// A key that a replica does not follow would look new, and reverting it would delete it.
func TestChangesFromAPartialReplicaOmitOtherKeys(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	apitest.Put(t, b, "eu.price", "k", "us.price")
	for source, want := range map[string][]string{
		`{"only":["k","eu.>"]}`: {"eu.price", "k"},
		`{}`:                    {"eu.price", "k", "us.price"},
		`another format`:        {"eu.price", "k", "us.price"},
	} {
		old := copyOf(t, kv.New(), "B", source, "old").Bucket()
		require.Equal(t, want, changedKeys(t, b, old, ">"), source)
	}
	invalid := copyOf(t, kv.New(), "B", `{"only":["a..b"]}`, "old").Bucket()
	require.ErrorIs(t, errOf(b.ChangesFrom(t.Context(), ">", invalid)), kv.ErrInvalidPattern)
}
