package tests_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// A transaction leaves each key as the same calls on the bucket would. It publishes only the last
// write of the key, after its last purge, and sees that history before the commit.
func TestTransactPublishesLastWrites(t *testing.T) {
	keys := []string{"a", "b", "c"}
	everyDB(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		for seed := range testsize.Pick[uint64](15, 60) {
			random := rand.New(rand.NewPCG(seed, 0))
			cfg := kv.Config{Bucket: fmt.Sprint("b", seed), History: []uint8{1, 2, 64}[seed%3], DeleteMarkerTTL: time.Duration(seed%2) * time.Hour}
			b, err := db.CreateBucket(ctx, cfg)
			require.NoError(t, err)
			single, err := kv.New().CreateBucket(ctx, cfg)
			require.NoError(t, err)
			watcher, err := b.Watch(ctx, ">", kv.UpdatesOnly(), kv.EveryRevision(100))
			require.NoError(t, err)
			require.Empty(t, polled(t, watcher))

			for _, n := range []int{2, 3, 6, 40} {
				var want []string // "key operation value" of the writes that remain
				histories := map[string][]kv.Entry{}
				_, err := b.Transact(ctx, func(tx *kv.Tx) error {
					for i := range n {
						key, value := keys[random.IntN(len(keys))], fmt.Append(nil, i)
						op := []kv.Op{
							kv.PutOp(key, value), kv.PutOp(key, value, kv.KeyTTL(time.Minute)), kv.PutOp(key, value, kv.KeepTTL()),
							kv.PutOp(key, value, kv.KeepTTL(), kv.KeyTTL(time.Hour)), kv.CreateOp(key, value), kv.DeleteOp(key), kv.PurgeOp(key),
						}[random.IntN(7)]
						accepted := errOf(single.Write(ctx, op)) == nil
						require.Equal(t, accepted, tx.Write(op) == nil)
						if accepted {
							want = withLastWrite(want, newestOf(t, single, key))
						}
					}
					for _, key := range keys {
						histories[key], _ = tx.History(key)
					}
					return nil
				})
				require.NoError(t, err)
				require.Equal(t, want, polled(t, watcher), "seed %d", seed)

				for _, key := range keys {
					wanted, got := newestOf(t, single, key), newestOf(t, b, key)
					wanted.Revision = got.Revision
					require.Equal(t, wanted, got, "seed %d", seed)

					history, _ := b.History(ctx, key)
					seen := histories[key]
					require.Len(t, seen, len(history))
					for i := range seen {
						seen[i].Revision = cmp.Or(seen[i].Revision, history[i].Revision)
					}
					require.Equal(t, history, seen, "seed %d", seed)
				}
				time.Sleep(time.Second)
			}
		}
	})
}

func describeWrite(e kv.Entry) string {
	return fmt.Sprint(e.Key, " ", e.Operation, " ", string(e.Value))
}

// withLastWrite appends a write to a list, and removes those of its key that it replaces.
func withLastWrite(writes []string, e kv.Entry) []string {
	purge := describeWrite(kv.Entry{Key: e.Key, Operation: kv.Purge})
	writes = slices.DeleteFunc(writes, func(w string) bool {
		return strings.HasPrefix(w, e.Key) && (w != purge || e.Operation == kv.Purge)
	})
	return append(writes, describeWrite(e))
}

// newestOf returns the newest value or marker of a key, or the zero entry.
func newestOf(t *testing.T, b *kv.Bucket, key string) kv.Entry {
	history, err := b.History(t.Context(), key)
	if err != nil {
		require.ErrorIs(t, err, kv.ErrKeyNotFound)
		return kv.Entry{}
	}
	return history[len(history)-1]
}

// polled returns the writes that a watcher has ready.
func polled(t *testing.T, w *kv.Watcher) (writes []string) {
	for {
		e, ok, err := w.Poll()
		require.NoError(t, err)
		if !ok {
			return writes
		}
		if e.Key != "" {
			writes = append(writes, describeWrite(e.Entry))
		}
	}
}

// GetRevision, Revert and Edit have the same results and errors as on a bucket.
func TestTxUsesOlderRevisionsLikeABucket(t *testing.T) {
	everyDB(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := apitest.NewBucket(t, db, kv.Config{History: 10})
		by := func(author string) kv.PutOption { return kv.Headers(map[string][]string{"By": {author}}) }
		revise(t, b, "k", "first", by("ann"))
		revise(t, b, "k", "second")
		first, err := b.GetRevision(ctx, "k", 1)
		require.NoError(t, err)
		_, err = b.Transact(ctx, func(tx *kv.Tx) error {
			e, err := tx.GetRevision("k", 1)
			require.NoError(t, err)
			require.Equal(t, first, e)
			require.ErrorIs(t, errOf(tx.GetRevision("k", 0)), kv.ErrInvalidOption)
			require.ErrorIs(t, tx.Revert("k", 9, kv.KeyTTL(-1)), kv.ErrInvalidOption)
			return tx.Edit("absent", func(old kv.Entry) ([]byte, error) {
				require.Equal(t, kv.Entry{Bucket: b.Name(), Key: "absent", Value: []byte{}, Operation: kv.Purge}, old)
				return nil, nil
			})
		})
		require.NoError(t, err)

		for author, opt := range map[string]kv.PutOption{"ann": nil, "bob": by("bob")} {
			require.NoError(t, errOf(b.Transact(ctx, func(tx *kv.Tx) error { return tx.Revert("k", 1, opt) })))
			reverted := newestOf(t, b, "k")
			require.Equal(t, "first", string(reverted.Value))
			require.Equal(t, []string{author}, reverted.Headers["By"])
		}
	})
}

// The transactions are rejected in their second attempt, after the first has asked to commit.
func TestRejectionsOfTransactAndEditAreReturnedAndCountedOnce(t *testing.T) {
	db := kv.New()
	b := apitest.NewBucket(t, db, kv.Config{MaxValueSize: 500, MaxBytes: 400})
	_, err := inAttempt(t, b, 2, func(tx *kv.Tx) error { return tx.Create("busy", nil) })
	require.ErrorIs(t, err, kv.ErrKeyExists)
	_, err = inAttempt(t, b, 2, func(tx *kv.Tx) error { return errors.Join(tx.Put("a", nil), tx.Put("large", make([]byte, 500))) })
	require.ErrorIs(t, err, kv.ErrBucketFull)
	require.ErrorContains(t, err, `"large"`)

	tooLarge := func(kv.Entry) ([]byte, error) { return make([]byte, 501), nil }
	require.ErrorIs(t, errOf(b.Edit(t.Context(), "k", tooLarge)), kv.ErrValueTooLarge)
	headers := kv.Headers(map[string][]string{"By": {"ann"}})
	require.ErrorIs(t, errOf(b.Edit(t.Context(), "k", tooLarge, headers)), kv.ErrValueTooLarge)
	notCalled := func(kv.Entry) ([]byte, error) { panic("called") }
	require.ErrorIs(t, errOf(b.Edit(t.Context(), "k", notCalled, kv.KeyTTL(-1))), kv.ErrInvalidOption)

	m := db.Metrics().Buckets[b.Name()]
	require.EqualValues(t, 1, m.ConditionRejections)
	require.EqualValues(t, 3, m.LimitRejections)
	require.EqualValues(t, 2, m.Retries)
}

// Undo restores the state before a transaction, not one within it.
func TestUndoOfATransaction(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{History: 10})
	require.NoError(t, errOf(b.PutString(t.Context(), "balance", "100")))
	revision, err := b.Transact(t.Context(), func(tx *kv.Tx) error {
		require.NoError(t, tx.PutString("balance", "-50"))
		return tx.PutString("balance", "70")
	})
	require.NoError(t, err)
	require.NoError(t, errOf(b.Undo(t.Context(), "balance", revision)))
	require.Equal(t, "100", string(newestOf(t, b, "balance").Value))
}

// The marker of a foreign key is accepted although the write that created the key is not published.
func TestTransactDeletesItsForeignKey(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	require.NoError(t, errOf(b.Put(t.Context(), "other:1", nil, kv.AnyKey())))
	_, err := b.Transact(t.Context(), func(tx *kv.Tx) error {
		require.NoError(t, tx.Put("user:1", nil, kv.AnyKey()))
		return tx.Delete("user:1")
	})
	require.NoError(t, err)
	require.Equal(t, kv.Delete, newestOf(t, b, "user:1").Operation)
}

// A loop sees the own writes as they were when it began, also if its body replaces them.
func TestTransactLoopKeepsReplacedWrites(t *testing.T) {
	for attempt := 1; attempt <= 3; attempt += 2 {
		b := apitest.NewBucket(t, kv.New(), kv.Config{})
		_, err := inAttempt(t, b, attempt, func(tx *kv.Tx) error {
			for _, key := range []string{"x.1", "x.2", "x.3", "x.4"} {
				require.NoError(t, tx.PutString(key, "first"))
			}
			var seen []string
			for e, err := range tx.Entries("x.*") {
				require.NoError(t, err)
				seen = append(seen, e.Key+"="+string(e.Value))
				require.NoError(t, tx.PutString("x.3", "second"))
				require.NoError(t, tx.Delete("x.4"))
				require.NoError(t, tx.PutString("x.5", "second"))
				require.Equal(t, []string{"x.3=second", "x.5=second"}, listTx(t, tx, "x.*", kv.After("x.2")))
			}
			require.Equal(t, []string{"x.1=first", "x.2=first", "x.3=first", "x.4=first"}, seen)
			return nil
		})
		require.NoError(t, err)
	}
}

// allocatedBy returns how many bytes are allocated during f.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Writing and reading one key again and again costs the same each time.
func TestTransactRewritesAreLinear(t *testing.T) {
	allocated := func(n int) uint64 {
		b := apitest.NewBucket(t, kv.New(), kv.Config{History: 5})
		return allocatedBy(func() {
			_, err := b.Transact(t.Context(), func(tx *kv.Tx) error {
				for range n {
					require.NoError(t, tx.Put("k", nil))
					require.NoError(t, errOf(tx.History("k")))
				}
				return nil
			})
			require.NoError(t, err)
		})
	}
	require.Less(t, allocated(8000), 6*allocated(2000))
}

// A value or a batch above its limit is rejected without a copy.
func TestOversizedWritesAreNotCopied(t *testing.T) {
	const size = 64 << 20
	value := make([]byte, size)
	text := string(value)
	ctx := t.Context()
	ops := make([]kv.Op, 64)
	for i := range ops {
		ops[i] = kv.PutOp(fmt.Sprint(i), value[:size/len(ops)])
	}
	writes := map[string]func(b *kv.Bucket) error{
		"Put":       func(b *kv.Bucket) error { return errOf(b.Put(ctx, "k", value)) },
		"PutString": func(b *kv.Bucket) error { return errOf(b.PutString(ctx, "k", text)) },
		"Load":      func(b *kv.Bucket) error { return errOf(b.Load(ctx, maps.All(map[string][]byte{"k": value}))) },
		"Apply":     func(b *kv.Bucket) error { return errOf(b.Apply(ctx, ops...)) },
	}
	for want, cfg := range map[error]kv.Config{kv.ErrValueTooLarge: {MaxValueSize: 1000}, kv.ErrBucketFull: {MaxBytes: 1000}} {
		for name, write := range writes {
			b := apitest.NewBucket(t, kv.New(), cfg)
			require.Less(t, allocatedBy(func() { require.ErrorIs(t, write(b), want) }), uint64(size/2), "%s: %v", name, want)
		}
	}

	b := apitest.NewBucket(t, kv.New(), kv.Config{MaxValueSize: 1000})
	require.Less(t, allocatedBy(func() {
		_, err := b.Put(ctx, "k", value, kv.Headers(map[string][]string{"By": {"ann"}}))
		require.ErrorContains(t, err, fmt.Sprint(size+len("By: ann\r\n\r\n"), " bytes, the limit is 1000"))
		_, err = b.Transact(ctx, func(tx *kv.Tx) error { return errors.Join(tx.Put("k", value), tx.PutString("k", text)) })
		require.ErrorIs(t, err, kv.ErrValueTooLarge)
	}), uint64(size/2))
}

// The write that makes a transaction too large is not copied, and nothing is committed even if the
// function ignores its error. Values that were replaced do not count.
func TestTransactionTooLarge(t *testing.T) {
	testsize.SkipIfShort(t, "allocates a gigabyte")
	const size = 16 << 20
	huge := make([]byte, kv.MaxValueLength-size+1)
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	_, err := b.Transact(t.Context(), func(tx *kv.Tx) error {
		require.NoError(t, tx.Put("a", huge[:2*size]))
		require.NoError(t, tx.Put("a", huge[:size]))
		require.Less(t, allocatedBy(func() {
			require.ErrorContains(t, tx.Put("b", huge), fmt.Sprint(kv.MaxValueLength+1, " bytes"))
		}), uint64(size))
		if copiesAGigabyte := testsize.Pick(false, true); copiesAGigabyte {
			require.NoError(t, tx.Put("b", huge[1:]))
		}
		return nil
	})
	require.ErrorIs(t, err, kv.ErrValueTooLarge)
	require.Zero(t, newestOf(t, b, "a"))
}

// A transaction frees the values that it has replaced, also within a loop.
func TestTransactFreesReplacedValues(t *testing.T) {
	const writes, size = 64, 1 << 20
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	value := make([]byte, size)
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	addJobs(t, b, writes)
	_, err := b.Transact(t.Context(), func(tx *kv.Tx) error {
		before := heap()
		for range tx.Keys("job.*") {
			require.NoError(t, tx.Put("summary", value))
			listTx(t, tx, "other.*")
		}
		require.Less(t, heap()-before, int64(writes*size/4))
		return nil
	})
	require.NoError(t, err)
}

// In a closed database no method of a transaction takes a key for absent.
func TestTxAfterClose(t *testing.T) {
	listing := func(tx *kv.Tx) (err error) {
		for _, err = range tx.Keys(">") {
		}
		return err
	}
	calls := map[string]func(tx *kv.Tx) error{
		"Get":          func(tx *kv.Tx) error { return errOf(tx.Get("k")) },
		"Newest":       func(tx *kv.Tx) error { return errOf(tx.Newest("k")) },
		"GetRevision":  func(tx *kv.Tx) error { return errOf(tx.GetRevision("k", 1)) },
		"GetAt":        func(tx *kv.Tx) error { return errOf(tx.GetAt("k", 1)) },
		"History":      func(tx *kv.Tx) error { return errOf(tx.History("k")) },
		"own History":  func(tx *kv.Tx) error { return errOf(tx.History("own")) },
		"Keys":         listing,
		"Create":       func(tx *kv.Tx) error { return tx.Create("k", nil) },
		"Update":       func(tx *kv.Tx) error { return tx.Update("k", nil, 1) },
		"LastRevision": func(tx *kv.Tx) error { return tx.Delete("k", kv.LastRevision(1)) },
		"Revert":       func(tx *kv.Tx) error { return tx.Revert("k", 1) },
		"Undo":         func(tx *kv.Tx) error { return tx.Undo("k", 1) },
		"Edit":         func(tx *kv.Tx) error { return tx.Edit("k", func(kv.Entry) ([]byte, error) { panic("called") }) },
	}
	for attempt := 1; attempt <= 3; attempt++ {
		everyDB(t, func(t *testing.T, db *kv.DB) {
			b := apitest.NewBucket(t, db, kv.Config{History: 2})
			putAll(t, b, "k", "own")
			_, err := inAttempt(t, b, attempt, func(tx *kv.Tx) error {
				require.NoError(t, tx.Put("own", nil))
				require.NoError(t, db.Close())
				for name, call := range calls {
					require.ErrorIs(t, call(tx), kv.ErrClosed, name)
				}
				return nil
			})
			require.ErrorIs(t, err, kv.ErrClosed)
		})
	}
}
