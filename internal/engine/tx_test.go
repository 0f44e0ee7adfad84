package engine

import (
	"context"
	"errors"
	"iter"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/engine/reservation"
	"github.com/revkv/kv/store"
)

// A write that restores a deadline can have expired before its group is committed.
func TestTxDoesNotReadAPendingValueThatHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, _ := durable(Config{Depth: 1})
		expired := []Write{{Op: store.Put, Key: "x.expired", Deadline: time.Now().UnixNano()}}
		time.AfterFunc(time.Millisecond, func() { e.Submit(t.Context(), expired, func(uint64, error) {}) })
		_, err := inTurn(t, t.Context(), e, func(tx *Tx) error {
			require.Equal(t, e.Published()+2, tx.Revision(), "the snapshot has both pending writes")
			require.Nil(t, tx.Get("x.expired"))
			require.Empty(t, tx.History("x.expired"))
			require.Empty(t, listKeys(t, tx, "x.*"))
			return nil
		})
		require.NoError(t, err)
	})
}

// The published state does not show the versions that pending writes supersede.
func TestTxRepeatsATurnThatAsksWhetherThePastIsComplete(t *testing.T) {
	for back, wantCalls := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			e, _ := durable(Config{Depth: 1})
			calls := 0
			_, err := inTurn(t, t.Context(), e, func(tx *Tx) error {
				calls++
				require.True(t, tx.IsComplete(tx.Revision()-uint64(back)))
				return nil
			})
			require.NoError(t, err)
			require.Equal(t, wantCalls, calls)
		})
	}
}

func TestTxConflictsWithTheExpiryOfAnOlderVersionThatItHasRead(t *testing.T) {
	for name, read := range map[string]func(*Tx){
		"At":      func(tx *Tx) { tx.At("a", 2) },
		"History": func(tx *Tx) { tx.History("a") },
	} {
		synctest.Test(t, func(t *testing.T) {
			e := inMemory(Config{Depth: 3})
			for _, ttl := range []time.Duration{0, time.Second, 0} {
				put(t, e, "a", ttl)
			}
			conflict := conflictOfAttempt(t, e, false, func(tx *Tx) {
				read(tx)
				time.Sleep(time.Minute)
			})
			require.Equal(t, &TxConflict{Cause: KeyExpired, Key: "a"}, conflict, name)
		})
	}
}

// The snapshot cannot advance because of a write whose append then fails. The validation at the
// commit would find no conflict, because it has checked the ranges beyond b.1 already.
func TestTxWithAStaleSnapshotConflictsEvenIfTheCauseIsNotWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, log := durable(Config{Depth: 1})
		conflict := conflictOfAttempt(t, e, true, func(tx *Tx) {
			listKeys(t, tx, "a.*")
			put(t, e, "b.1", 0)
			log.hook = func([]store.Record, []uint64) error {
				log.hook = nil
				assert.Empty(t, listKeys(t, tx, "b.*"))
				return errors.New("no space")
			}
			_, err := e.Commit(t.Context(), []Write{{Op: store.Put, Key: "a.1"}})
			require.Error(t, err)
		})
		require.Equal(t, &TxConflict{Cause: KeyChanged, Key: "a.1"}, conflict)
	})
}

// An attempt that reserves all keys advances to the present, so no read needs another attempt.
func TestTxReservesAllKeysOnlyIfItDependsOnAll(t *testing.T) {
	for name, c := range map[string]struct {
		read        func(*Tx)
		reservesAll bool
	}{
		"all":         {(*Tx).ReadAll, true},
		"the present": {func(tx *Tx) { tx.At("read", tx.Revision()) }, false},
		"the past":    {func(tx *Tx) { tx.At("read", tx.Revision()-1) }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := inMemory(Config{Depth: 2})
			afterConflicts(t, e, func(tx *Tx, attempt int) {
				require.Equal(t, 1, attempt, name)
				put(t, e, "other", 0)
				c.read(tx)
				require.Equal(t, c.reservesAll, writeWaits(t, e, "other"), name)
			})
		})
	}
}

// grantedClaim returns the claim of a running transaction that has read a key.
func grantedClaim(t *testing.T, e *Engine, key string) *reservation.Claim {
	var reads reservation.Set
	reads.AddKey(key)
	claim := e.reservations.NewTransaction()
	require.NoError(t, claim.Grant(t.Context(), &reads, nil))
	return claim
}

func TestTxOutranksAYoungerReservationUntilItsLeaseExpires(t *testing.T) {
	for took, want := range map[time.Duration]*TxConflict{0: nil, 2 * time.Hour: {Cause: KeyReserved, Key: "result"}} {
		synctest.Test(t, func(t *testing.T) {
			e := inMemory(Config{Depth: 1})
			require.Equal(t, want, conflictOfAttempt(t, e, true, func(*Tx) {
				time.Sleep(took)
				grantedClaim(t, e, "result")
			}))
		})
	}
}

func TestTxDoesNotGiveUpWhileAnOlderClaimExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 1})
		defer grantedClaim(t, e, "other").Release()
		afterConflicts(t, e, func(_ *Tx, attempt int) {
			if attempt <= maxAttempts {
				configure(t, e, Config{Depth: 1 + attempt%2})
			}
		})
		require.NotNil(t, e.Newest("result"))
	})
}

func TestTxWaitsForAReservationBeforeItsSecondAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 1})
		time.AfterFunc(time.Second, grantedClaim(t, e, "result").Release)
		began := time.Now()
		var calls []time.Duration
		_, err := e.Transact(t.Context(), func(tx *Tx) error {
			calls = append(calls, time.Since(began))
			if tx.Get("read") == nil {
				put(t, e, "read", 0)
			}
			tx.Write(Write{Op: store.Put, Key: "result"})
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, []time.Duration{0, time.Second}, calls)
	})
}

// The second transaction reads a key whose write is queued. A quick one retries in the same group.
// A slow one gets no turn, so it retries after that group.
func TestTxThatHasReadAQueuedKeyRetriesOnce(t *testing.T) {
	for second, wantAppends := range map[time.Duration]int{0: 1, 2 * maxTurnBudget: 2} {
		synctest.Test(t, func(t *testing.T) {
			e, log := durable(Config{Depth: 1})
			appends, calls := 0, 0
			log.hook = func([]store.Record, []uint64) error {
				appends++
				return nil
			}
			e.queue.Lock()
			time.AfterFunc(time.Second, e.queue.Unlock)
			var running sync.WaitGroup
			for _, took := range []time.Duration{0, second} {
				running.Go(func() {
					_, err := e.Transact(t.Context(), func(tx *Tx) error {
						calls++
						tx.Get("n")
						time.Sleep(took)
						tx.Write(Write{Op: store.Put, Key: "n"})
						return nil
					})
					assert.NoError(t, err)
				})
				synctest.Wait()
			}
			running.Wait()
			require.Equal(t, 3, calls)
			require.Equal(t, wantAppends, appends)
		})
	}
}

// During a large commit, the view of an attempt is closed some time after the attempt.
func TestTxReadsNothingAfterItsEnd(t *testing.T) {
	e := inMemory(Config{Depth: 1})
	commit(t, e, manyPuts("k", 2, 0)...)
	all := &Range{Pattern: subject.All}
	tx, err := e.begin(t.Context())
	require.NoError(t, err)
	next, stop := iter.Pull(tx.List(all, false))
	defer stop()
	next()
	require.NoError(t, e.mu.LockLong(t.Context()))
	defer e.mu.Unlock()
	tx.end()

	_, continues := next()
	require.False(t, continues)
	require.NoError(t, tx.PrepareList(t.Context(), all))
	require.Nil(t, tx.Newest("k0"))
	require.Empty(t, tx.History("k0"))
	require.Empty(t, listKeys(t, tx, ">"))
	reads, ranges := len(tx.reads), len(tx.ranges)
	tx.ReadAll()
	require.Equal(t, reads+ranges, len(tx.reads)+len(tx.ranges), "the read set belongs to the commit")
}

// A failed preparation closes the view, which could then return older versions.
func TestTxReadsNothingAfterACancelledPreparation(t *testing.T) {
	e := inMemory(Config{Depth: 1})
	commit(t, e, manyPuts("k", 2000, 0)...)
	ctx, cancel := context.WithCancel(t.Context())
	_, err := e.Transact(ctx, func(tx *Tx) error {
		cancel()
		err := tx.PrepareList(ctx, &Range{Pattern: subject.All}) // it can finish before it checks ctx
		require.Equal(t, err != nil, tx.Get("k0") == nil)
		return nil
	})
	require.Equal(t, context.Canceled, err)
}

func TestTxSizeOmitsOnlyTheValueThatAWriteReplaces(t *testing.T) {
	conflictOfAttempt(t, inMemory(Config{Depth: 1}), false, func(tx *Tx) {
		tx.Write(putOfSize("a", 1))
		tx.Write(Write{Op: store.Purge, Key: "b", Value: make([]byte, 10)}) // its headers
		for key, want := range map[string]int64{"a": 110, "b": 111, "c": 111} {
			require.Equal(t, want, tx.SizeWith(new(putOfSize(key, 100))), key)
		}
	})
}

func TestTxFreesWhatItCannotReadAgain(t *testing.T) {
	e := inMemory(Config{Depth: 1})
	var first weak.Pointer[Tx]
	var replaced weak.Pointer[Version]
	var ended *Tx
	afterConflicts(t, e, func(tx *Tx, attempt int) {
		if attempt == 1 {
			first = weak.Make(tx)
			configure(t, e, Config{Depth: 2})
			return
		}
		runtime.GC()
		require.Nil(t, first.Value(), "the previous attempt, with its values")
		for _, w := range manyPuts("own.", fewKeys, 0) {
			tx.Write(w)
		}
		for range tx.List(&Range{Pattern: mustParse(t, "own.0")}, false) {
			tx.Write(putOfSize("a", 1))
			v := tx.Get("a")
			tx.Write(putOfSize("a", 1))
			require.False(t, v.HoldsValue(), "the loop began before the write")
			replaced = weak.Make(v)
		}
		ended = tx
	})
	runtime.GC()
	require.Nil(t, replaced.Value())
	runtime.KeepAlive(ended)
}
