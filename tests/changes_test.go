package tests_test

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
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

func TestStoredChangeKeepsItsDeadline(t *testing.T) {
	for name, store := range map[string]func(from kv.Change, to *kv.Change) error{
		"JSON": func(from kv.Change, to *kv.Change) error {
			data, err := json.Marshal(from)
			require.NoError(t, err)
			return json.Unmarshal(data, to)
		},
		"gob": func(from kv.Change, to *kv.Change) error {
			var data bytes.Buffer
			require.NoError(t, gob.NewEncoder(&data).Encode(from))
			return gob.NewDecoder(&data).Decode(to)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, b := t.Context(), apitest.NewBucket(t, kv.New(), kv.Config{History: 5, TTL: time.Hour})
			start := time.Now().UTC()
			writeOps(t, b, kv.PutOp("setting", nil), kv.PutOp("token", nil, kv.KeyTTL(time.Minute)))
			writeOps(t, b, kv.DeleteOp("setting"), kv.DeleteOp("token"))
			changes, err := b.ChangesSince(ctx, ">", 2)
			require.NoError(t, err)
			time.Sleep(time.Second)
			for _, c := range changes {
				var stored kv.Change
				require.NoError(t, store(c, &stored))
				writeOps(t, b, stored.Revert())
			}
			for key, want := range map[string]time.Duration{"token": time.Minute, "setting": time.Second + time.Hour} {
				e, err := b.Get(ctx, key)
				require.NoError(t, err)
				require.Equal(t, start.Add(want), e.Expires, "%s, %s", name, key)
			}
		})
	}
}

func TestDeadlineOfAChangeDoesNotOverflow(t *testing.T) {
	for year, isValid := range map[int]bool{1000: false, 1970: false, 2500: true, 9999: true} {
		b := apitest.NewBucket(t, kv.New(), kv.Config{})
		c := kv.Change{Before: kv.Entry{Operation: kv.Put}, Now: kv.Entry{Key: "token"}}
		c.Deadline = time.Date(year, time.January, 1, 0, 0, 0, 0, time.UTC)
		writeOps(t, b, c.Revert())
		_, err := b.Get(t.Context(), "token")
		require.Equal(t, isValid, err == nil, "year %d: %v", year, err)
	}
}
