package keylock

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWaitersAreServedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		unlock, err := table.Lock(t.Context(), "a", time.Hour)
		require.NoError(t, err)
		served := make(chan int, 4)
		for i, key := range []string{"a", "a", "b", "a"} {
			go func() {
				if unlock, err := table.Lock(t.Context(), key, time.Hour); err == nil {
					served <- i
					unlock()
				}
			}()
			synctest.Wait()
		}
		unlock()
		require.Equal(t, []int{2, 0, 1, 3}, []int{<-served, <-served, <-served, <-served})
		synctest.Wait()
		require.Empty(t, table.locks)
	})
}

func TestWaitingStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		unlock, err := table.Lock(t.Context(), "a", time.Hour)
		require.NoError(t, err)
		defer unlock()

		_, err = table.Lock(t.Context(), "a", time.Second)
		require.Equal(t, ErrTimeout, err)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = table.Lock(ctx, "a", time.Hour)
		require.Equal(t, context.DeadlineExceeded, err)

		time.AfterFunc(time.Second, table.Close)
		for _, key := range []string{"a", "b"} {
			_, err = table.Lock(t.Context(), key, time.Hour)
			require.Equal(t, ErrClosed, err)
		}
	})
}

func TestPassServesTheFirstWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		lock, message, err := table.Acquire(t.Context(), "a", time.Hour)
		require.NoError(t, err)
		require.Nil(t, message)
		require.False(t, lock.HasWaiters())
		require.False(t, lock.Pass("lost"))

		messages := make([]any, 2)
		for i := range messages {
			go func() {
				if lock, message, err := table.Acquire(t.Context(), "a", time.Hour); err == nil {
					messages[i] = message
					lock.Unlock()
				}
			}()
			synctest.Wait()
		}
		require.True(t, lock.HasWaiters())
		require.True(t, lock.Pass("passed"))
		synctest.Wait()
		require.Equal(t, []any{"passed", nil}, messages)
		require.Empty(t, table.locks)
	})
}

func TestEachWaiterGetsItsWholeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		unlock, err := table.Lock(t.Context(), "a", time.Minute)
		require.NoError(t, err)

		type result struct {
			waited time.Duration
			err    error
		}
		results := make([]result, 3)
		for i := range results {
			go func() {
				began := time.Now()
				_, err := table.Lock(t.Context(), "a", time.Minute)
				results[i] = result{time.Since(began), err}
			}()
			time.Sleep(time.Second)
		}
		unlock() // the first waiter, for which the timer was set, keeps the lock
		synctest.Sleep(time.Hour)
		require.Equal(t, []result{{3 * time.Second, nil}, {time.Minute, ErrTimeout}, {time.Minute, ErrTimeout}}, results)
	})
}

func TestLongestTimeoutDoesNotOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		results := make(chan error, 3)
		for range cap(results) {
			go func() {
				unlock, err := table.Lock(t.Context(), "a", math.MaxInt64)
				if err == nil {
					time.Sleep(time.Hour)
					unlock()
				}
				results <- err
			}()
			time.Sleep(time.Second)
		}
		for range cap(results) {
			require.NoError(t, <-results)
		}
	})
}
