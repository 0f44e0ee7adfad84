package keylock

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A call of Acquire, with what the model knows of it.
type call struct {
	cancel   context.CancelFunc
	deadline time.Time
	done     chan result
}

type result struct {
	lock    *Lock
	message any
	err     error
}

// A model is the lock of one key, beside the table that it checks.
type model struct {
	t       *testing.T
	table   Table
	held    *Lock
	waiting []*call
}

const modelTimeout = time.Minute

// Reused waiters never mix up the results of calls, however these are served, cancelled or timed out.
func TestRandomCalls(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			m := &model{t: t}
			for step := range 300 {
				switch n := random.IntN(10); {
				case m.held == nil, n < 5:
					m.acquire()
				case n < 6:
					m.unlock()
				case n < 8:
					m.pass(step)
				case n < 9 && len(m.waiting) > 0:
					m.cancel(random.IntN(len(m.waiting)))
				default:
					m.sleep(time.Duration(random.IntN(30)) * time.Second)
				}
				synctest.Wait()
				for _, c := range m.waiting {
					require.Empty(t, c.done, "seed %d, step %d", seed, step)
				}
			}
			m.table.Close()
			for len(m.waiting) > 0 {
				m.expect(0, result{err: ErrClosed})
			}
		})
	}
}

func (m *model) acquire() {
	ctx, cancel := context.WithCancel(m.t.Context())
	c := &call{cancel: cancel, deadline: time.Now().Add(modelTimeout), done: make(chan result, 1)}
	go func() {
		lock, message, err := m.table.Acquire(ctx, "a", modelTimeout)
		c.done <- result{lock, message, err}
	}()
	if m.held != nil {
		m.waiting = append(m.waiting, c)
		return
	}
	got := <-c.done
	require.NoError(m.t, got.err)
	require.Nil(m.t, got.message)
	m.held = got.lock
}

func (m *model) unlock() {
	m.held.Unlock()
	if len(m.waiting) > 0 {
		m.expect(0, result{lock: m.held})
		return
	}
	m.held = nil
	require.Empty(m.t, m.table.locks)
}

func (m *model) pass(message any) {
	require.Equal(m.t, len(m.waiting) > 0, m.held.Pass(message))
	if len(m.waiting) > 0 {
		m.expect(0, result{lock: m.held, message: message})
	}
}

func (m *model) cancel(i int) {
	m.waiting[i].cancel()
	m.expect(i, result{err: context.Canceled})
}

func (m *model) sleep(d time.Duration) {
	time.Sleep(d)
	for len(m.waiting) > 0 && time.Until(m.waiting[0].deadline) <= 0 {
		m.expect(0, result{err: ErrTimeout})
	}
}

// expect checks that a waiting call returns now, with a result.
func (m *model) expect(i int, want result) {
	synctest.Wait()
	require.Len(m.t, m.waiting[i].done, 1)
	got := <-m.waiting[i].done
	require.Same(m.t, want.lock, got.lock)
	require.Equal(m.t, want.message, got.message)
	require.Equal(m.t, want.err, got.err)
	m.waiting = slices.Delete(m.waiting, i, i+1)
}

// A key that stays locked does not keep the memory of a burst.
func TestSparesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &model{t: t}
		for range 2 * maxSpares {
			m.acquire()
			synctest.Wait()
		}
		for len(m.waiting) > 0 {
			m.unlock()
		}
		require.Equal(t, maxSpares, m.held.spares.len)
	})
}
