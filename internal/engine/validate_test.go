package engine

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine/reservation"
	"github.com/revkv/kv/store"
)

// conflictOfAttempt runs one attempt of a transaction, which writes the key "result" after f. It
// returns the conflict, or nil if the attempt commits. Concurrent writes do not wait for its lease,
// as if their claims were older.
func conflictOfAttempt(t *testing.T, e *Engine, hasLease bool, f func(*Tx)) *TxConflict {
	t.Helper()
	tx, err := e.begin(t.Context())
	require.NoError(t, err)
	if hasLease {
		claim := e.reservations.NewTransaction()
		require.NoError(t, claim.Grant(t.Context(), new(reservation.Set), nil))
		tx.lease = newLease(t.Context(), claim, time.Hour)
		claim.Release()
	}
	_, err = tx.run(t.Context(), func(tx *Tx) error {
		f(tx)
		tx.Write(Write{Op: store.Put, Key: "result"})
		return nil
	})
	conflict, isConflict := err.(*TxConflict)
	if !isConflict {
		require.NoError(t, err)
	}
	return conflict
}

func listKeys(t *testing.T, tx *Tx, pattern string) []string {
	return keysOf(versionsOf(tx.List(&Range{Pattern: mustParse(t, pattern)}, false)))
}

func TestWriteToAnyOfManyRangesConflicts(t *testing.T) {
	const ranges = 2 * fewKeys
	for written := range ranges + 1 { // the last one is outside
		e := inMemory(Config{Depth: 1})
		key := fmt.Sprint(written, ".new")
		conflict := conflictOfAttempt(t, e, false, func(tx *Tx) {
			for i := range ranges {
				listKeys(t, tx, fmt.Sprint(i, ".*"))
			}
			put(t, e, key, 0)
		})
		if written < ranges {
			require.Equal(t, &TxConflict{Cause: KeyChanged, Key: key}, conflict)
		} else {
			require.Nil(t, conflict)
		}
	}
}

// The marker is published before the commit, or precedes it in its group.
func TestMarkerInARangeConflictsUnlessALeaseCanIgnoreIt(t *testing.T) {
	for name, c := range map[string]struct {
		deleted                       string
		hasLease, readsAll, conflicts bool
	}{
		"optimistic":           {deleted: "job.absent", conflicts: true},
		"lease":                {deleted: "job.absent", hasLease: true},
		"lease, listed key":    {deleted: "job.listed", hasLease: true, conflicts: true},
		"lease, reads all":     {deleted: "job.absent", hasLease: true, readsAll: true, conflicts: true},
		"lease, outside range": {deleted: "other", hasLease: true},
	} {
		for _, isInGroup := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				e, _ := durable(Config{Depth: 2})
				put(t, e, "job.listed", 0)
				put(t, e, "other", 0)
				conflict := conflictOfAttempt(t, e, c.hasLease, func(tx *Tx) {
					listKeys(t, tx, "job.*")
					if c.readsAll {
						tx.ReadAll()
					}
					if !isInGroup {
						deleteKey(t, e, c.deleted)
						return
					}
					e.queue.Lock()
					e.Submit(t.Context(), []Write{{Op: store.Delete, Key: c.deleted}}, func(uint64, error) {})
					time.AfterFunc(time.Second, e.queue.Unlock)
				})
				var want *TxConflict
				if c.conflicts {
					want = &TxConflict{Cause: KeyChanged, Key: c.deleted}
				}
				require.Equal(t, want, conflict, "%s, in its group: %v", name, isInGroup)
			})
		}
	}
}

func TestConflictNamesTheExpiryOfAKeyThatWasRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 1})
		put(t, e, "a", time.Second)
		conflict := conflictOfAttempt(t, e, false, func(tx *Tx) {
			tx.Get("a")
			time.Sleep(time.Minute)
		})
		require.Equal(t, &TxConflict{Cause: KeyExpired, Key: "a"}, conflict)
	})
}

func TestKeyThatHadExpiredIsNoConflictBeforeItIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, _ := durable(Config{Depth: 1}) // not started: the commit drops only the first batch
		commit(t, e, manyPuts("k", maxBatch, time.Second)...)
		put(t, e, "a", time.Second)
		time.Sleep(time.Second)
		conflict := conflictOfAttempt(t, e, false, func(tx *Tx) { require.Nil(t, tx.Get("a")) })
		require.Nil(t, conflict)
	})
}

// Even an attempt that has read nothing conflicts. Another one may have learned from Tx.History
// which versions its writes would keep.
func TestNewDepthConflicts(t *testing.T) {
	e := inMemory(Config{Depth: 1})
	conflict := conflictOfAttempt(t, e, false, func(*Tx) { configure(t, e, Config{Depth: 2}) })
	require.Equal(t, &TxConflict{Cause: ConfigChanged}, conflict)
}

// The transaction holds only a copy of the pending version, which does not show the erasure.
func TestErasureOfAPendingVersionThatWasListedConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, _ := durable(Config{Depth: 1})
		var listings [][]string
		_, err := inTurn(t, t.Context(), e, func(tx *Tx) error {
			listed := keysOf(versionsOf(tx.List(&Range{Pattern: mustParse(t, "*"), After: "m"}, false)))
			listings = append(listings, listed)
			if len(listings) == 1 {
				erase(t, e, "pending", store.MaxRevision)
			}
			tx.Write(Write{Op: store.Put, Key: "result"})
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, [][]string{{"pending"}, {}}, listings)
	})
}

// afterConflicts calls f in the attempts of a transaction that have a lease, with their number from
// 1. The earlier attempts read the key "read" and list "listed.*".
func afterConflicts(t *testing.T, e *Engine, f func(tx *Tx, attempt int)) {
	t.Helper()
	attempts := 0
	_, err := e.Transact(t.Context(), func(tx *Tx) error {
		attempts++
		if attempts <= optimisticAttempts {
			tx.Get("read")
			listKeys(t, tx, "listed.*")
			put(t, e, "read", 0)
		} else {
			f(tx, attempts-optimisticAttempts)
		}
		tx.Write(Write{Op: store.Put, Key: "result"})
		return nil
	})
	require.NoError(t, err)
}

// writeWaits tries to write a key, and reports whether that has to wait.
func writeWaits(t *testing.T, e *Engine, key string) bool {
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err := e.Commit(ctx, []Write{{Op: store.Put, Key: key}})
	return err == context.DeadlineExceeded
}

func TestRetryBeginsWithAReservationOfTheEarlierReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 1})
		waits := map[string]bool{}
		afterConflicts(t, e, func(*Tx, int) {
			for _, key := range []string{"read", "listed.new", "other"} {
				waits[key] = writeWaits(t, e, key)
			}
		})
		require.Equal(t, map[string]bool{"read": true, "listed.new": true, "other": false}, waits)
	})
}

// Only in a bucket that evicts can the write of another key remove one that was read.
func TestRemovalMakesARetryReserveAllKeysOnlyIfTheBucketEvicts(t *testing.T) {
	for _, evicts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			e := inMemory(Config{Depth: 1, MaxBytes: 1000, Evict: evicts})
			var waits []bool
			afterConflicts(t, e, func(tx *Tx, attempt int) {
				waits = append(waits, writeWaits(t, e, "other"))
				tx.Get("read")
				erase(t, e, "read", store.MaxRevision)
			})
			require.Equal(t, []bool{false, evicts}, waits)
		})
	}
}

// An older claim creates two keys at once, between the reads of the two.
func TestLeaseKeepsItsSnapshotAfterAKeyThatItReadWasCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 1})
		older := e.reservations.NewWriter(nil)
		defer older.Release()
		afterConflicts(t, e, func(tx *Tx, attempt int) {
			hasFirst := tx.Get("first") != nil
			if attempt == 1 {
				both := []Write{{Op: store.Put, Key: "first"}, {Op: store.Put, Key: "second"}}
				_, err := e.commitAs(t.Context(), both, requester{claim: older})
				require.NoError(t, err)
			}
			require.Equal(t, hasFirst, tx.Get("second") != nil)
		})
	})
}

func TestOptimisticAttemptWaitsForAReservedKeyWithoutARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 1})
		var reserved reservation.Set
		reserved.AddKey("result")
		claim := e.reservations.NewTransaction()
		require.NoError(t, claim.Grant(t.Context(), &reserved, nil))
		time.AfterFunc(time.Second, claim.Release)

		began := time.Now()
		require.Nil(t, conflictOfAttempt(t, e, false, func(*Tx) {}))
		require.Equal(t, time.Second, time.Since(began))
	})
}
