package group

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
)

// groups returns a queue with a limit of 10, and the groups that it has committed.
func groups() (q *Queue[int], committed *[][]int) {
	committed = new([][]int)
	return New(func(first *Request[int]) {
		var group []int
		for r := first; r != nil; r = r.Next() {
			group = append(group, r.Data)
			r.Data = -r.Data
		}
		*committed = append(*committed, group)
	}, 10, false), committed
}

// Requests of a commit in progress share the next ones, in their order. A large one is not shared with those
// behind it.
func TestGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, committed := groups()
		q.Lock()
		results := make([]int, 7) // a group reports while the next one is committed
		for i, size := range []int{1, 30, 1, 5, 4, 1, 1} {
			r := &Request[int]{Data: i + 1, Size: size}
			q.Submit(r, func() { results[i] = r.Data })
		}
		synctest.Wait()
		require.Empty(t, *committed)
		require.True(t, q.HasSubmitted())
		q.Unlock()
		synctest.Wait()
		require.False(t, q.HasSubmitted())
		require.Equal(t, [][]int{{1}, {2}, {3, 4, 5}, {6, 7}}, *committed)
		require.Equal(t, []int{-1, -2, -3, -4, -5, -6, -7}, results)
	})
}

// Each caller of Do gets its own result, whether it was the leader or not.
func TestDo(t *testing.T) {
	for _, quick := range []bool{false, true} {
		q, committed := groups()
		q.quick = quick
		var callers sync.WaitGroup
		wrong := make(chan int, 1000)
		for caller := range 10 {
			callers.Go(func() {
				for i := range 100 {
					r := &Request[int]{Data: caller*100 + i + 1, Size: i % 12}
					if err := q.Do(t.Context(), r); err != nil || r.Data != -(caller*100+i+1) {
						wrong <- r.Data
					}
				}
			})
		}
		callers.Wait()
		require.Empty(t, wrong)
		n := 0
		for _, group := range *committed {
			n += len(group)
		}
		require.Equal(t, 1000, n)
	}
}

// A function that ends its goroutine, as a failed test does, or a commit that panics, keeps no other request
// waiting.
func TestInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, committed := groups()
		q.Lock()
		done := 0
		for i := range 3 {
			q.Submit(&Request[int]{Data: i}, func() {
				done++
				runtime.Goexit()
			})
		}
		q.Unlock()
		synctest.Wait()
		require.Equal(t, 3, done)

		commit := q.commit
		q.commit = func(*Request[int]) { panic("commit") }
		require.Panics(t, func() { _ = q.Do(t.Context(), &Request[int]{}) })
		q.commit = commit
		require.NoError(t, q.Do(t.Context(), &Request[int]{Data: 4}))
		require.Equal(t, [][]int{{0, 1, 2}, {4}}, *committed)
	})
}

// Any subset of the waiting callers can leave, the leader included. The other requests are committed
// in their order.
func TestRequestsLeave(t *testing.T) {
	const leaves, stays, submitted, started = 0, 1, 2, 3
	const n = 4
	for kinds := range 1 << (2 * n) { // two bits for each request
		synctest.Test(t, func(t *testing.T) {
			q, committed := groups()
			q.Lock()
			soon, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			results := make(chan error, n)
			var staying []int
			for i := range n {
				r := &Request[int]{Data: i, Size: 1}
				kind := kinds >> (2 * i) & 3
				switch kind {
				case leaves:
					go func() { results <- q.Do(soon, r) }()
				case stays:
					go func() { results <- q.Do(t.Context(), r) }()
				case submitted:
					q.Submit(r, func() { results <- nil })
				case started:
					go func() {
						<-q.Start(r)
						results <- nil
					}()
				}
				if kind != leaves {
					staying = append(staying, i)
				}
				synctest.Wait()
			}
			for range n - len(staying) {
				require.Equal(t, context.DeadlineExceeded, <-results)
			}
			q.Unlock()
			for range staying {
				require.NoError(t, <-results)
			}
			require.Equal(t, staying, slices.Concat(*committed...))
			require.Zero(t, q.size)
		})
	}
}

func TestRequestsJoinWhileTheLeaderWaitsForThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, committed := groups()
		q.BeforeGroup = func() { time.Sleep(time.Second) }
		q.Start(&Request[int]{Data: 1})
		time.Sleep(time.Second / 2)
		<-q.Start(&Request[int]{Data: 2})
		require.Equal(t, [][]int{{1, 2}}, *committed)
	})
}

// When deadlines and commits coincide, an error still means that the request was not committed.
func TestErrorMeansNotCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(func(first *Request[bool]) {
			for r := first; r != nil; r = r.Next() {
				r.Data = true
			}
			time.Sleep(time.Second)
		}, 3, false)
		var callers sync.WaitGroup
		for caller := range 16 {
			callers.Go(func() {
				for i := range 100 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration((caller+i)%5)*time.Second)
					r := &Request[bool]{Size: 1}
					var err error
					if caller%2 == 0 {
						err = q.Do(ctx, r)
					} else {
						<-q.Start(r)
					}
					if r.Data != (err == nil) {
						t.Errorf("committed: %v, error: %v", r.Data, err)
					}
					cancel()
				}
			})
		}
		callers.Wait()
	})
}

// A callback that blocks delays neither the leader of its group nor the other waiters.
func TestCallbackBlocks(t *testing.T) {
	for _, leaderWaits := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			q, committed := groups()
			q.Lock()
			var callers sync.WaitGroup
			do := func() {
				callers.Go(func() { _ = q.Do(t.Context(), new(Request[int])) })
				synctest.Wait()
			}
			if leaderWaits {
				do()
			}
			q.Submit(new(Request[int]), func() { <-t.Context().Done() })
			do()
			started := q.Start(new(Request[int]))
			q.Unlock()
			callers.Wait()
			<-started
			require.Len(t, *committed, 1)
		})
	}
}

// Contains finds a request from its arrival to the end of its commit.
func TestContains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(func(*Request[int]) { time.Sleep(time.Second) }, 10, false)
		contains := func(n int) bool { return q.Contains(func(r *Request[int]) bool { return r.Data == n }) }
		first := q.Start(&Request[int]{Data: 1})
		synctest.Wait()
		second := q.Start(&Request[int]{Data: 2})
		require.Equal(t, []bool{true, true, false}, []bool{contains(1), contains(2), contains(3)})
		<-first
		require.Equal(t, []bool{false, true}, []bool{contains(1), contains(2)})
		<-second
		require.False(t, contains(2))
	})
}

// Otherwise a queue that is never empty would retain all its requests.
func TestRequestDoesNotRetainEarlierGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, _ := groups()
		first, second := &Request[int]{Size: q.limit}, &Request[int]{Size: q.limit}
		earlier := weak.Make(first)
		q.Lock()
		q.Start(first)
		q.Start(second)
		q.Unlock()
		synctest.Wait()
		runtime.GC()
		require.Nil(t, earlier.Value())
		runtime.KeepAlive(second)
	})
}
