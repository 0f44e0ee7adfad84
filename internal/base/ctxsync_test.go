package base_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/ctxsync"
)

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestMutexServesWaitersInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m ctxsync.Mutex
		var served []int
		m.Lock()
		for i, timeout := range []time.Duration{time.Hour, time.Second, time.Hour} {
			ctx := within(t, timeout)
			go func() {
				if m.LockContext(ctx) == nil {
					served = append(served, i)
					m.Unlock()
				}
			}()
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		m.Unlock()
		synctest.Wait()
		require.Equal(t, []int{0, 2}, served)
	})
}

// A waiter whose deadline coincides with Unlock must not keep the lock.
func TestMutexDeadlineDuringUnlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m ctxsync.Mutex
		for range 200 {
			m.Lock()
			time.AfterFunc(time.Second, m.Unlock)
			if m.LockContext(within(t, time.Second)) == nil {
				m.Unlock()
			}
		}
		m.Lock()
	})
}

func TestDetach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m ctxsync.Mutex
		calls := 0
		failed := errors.New("failed")
		slow := func() error {
			calls++
			time.Sleep(time.Minute)
			return failed
		}
		began := time.Now()
		for range 10 {
			require.Equal(t, context.DeadlineExceeded, m.Detach(within(t, time.Second), slow))
		}
		require.Equal(t, 10*time.Second, time.Since(began))
		require.Equal(t, failed, m.Detach(t.Context(), slow))
		require.Equal(t, 2, calls)

		require.PanicsWithValue(t, "f", func() { _ = m.Detach(t.Context(), func() error { panic("f") }) })
		require.Equal(t, failed, m.Detach(context.Background(), slow))
	})
}

func TestLatchHeldLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l ctxsync.Latch
		require.NoError(t, l.LockLong(t.Context()))
		require.Error(t, l.LockContext(within(t, time.Second)))
		require.Error(t, l.LockLong(within(t, time.Second)))
		require.NoError(t, l.Unlocked(func() error { return l.Wait(t.Context()) }))
		require.Error(t, l.Wait(within(t, time.Second)))
		time.AfterFunc(time.Minute, l.Unlock)
		require.NoError(t, l.LockContext(t.Context()))
		require.False(t, l.IsHeldLong())
	})
}

func TestLatchExcludes(t *testing.T) {
	var l ctxsync.Latch
	var callers sync.WaitGroup
	count := 0
	for _, lock := range []func(context.Context) error{l.LockContext, l.LockContext, l.LockLong, l.LockLong} {
		callers.Go(func() {
			for range 1000 {
				if lock(t.Context()) == nil {
					count++
					l.Unlock()
				}
			}
		})
	}
	callers.Wait()
	require.Equal(t, 4000, count)
}
