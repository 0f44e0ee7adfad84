package wal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

func TestGateWaitsForWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate()
		began := time.Now()
		require.True(t, g.start(func() { time.Sleep(time.Minute) }))
		require.True(t, g.enter())
		time.AfterFunc(time.Hour, g.leave)

		require.True(t, g.close())
		require.False(t, g.close())
		require.False(t, g.enter())
		require.False(t, g.start(t.Fail))
		g.wait()
		require.Equal(t, time.Hour, time.Since(began))
	})
}

// A call that has not entered the gate must not leave it.
func TestLateCallsDoNotEndTheWaitOfClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env, _ := newLockedEnv(t, syncNever)
		l := idleLogWithGarbage(t, env, testDir, 1)
		timer := l.reclaimer.timer
		began := time.Now()
		require.True(t, l.work.start(func() { time.Sleep(2 * time.Second) }))
		sealed := make(chan error, 1)
		time.AfterFunc(time.Second, func() {
			l.reclaimer.schedule()
			l.reclaimer.reclaim()
			l.readers.dropUnapplied(0)
			sealed <- l.Seal()
		})

		require.NoError(t, l.Close())

		require.Equal(t, 2*time.Second, time.Since(began))
		require.ErrorIs(t, <-sealed, store.ErrClosed)
		require.False(t, timer.Stop(), "Close has stopped it")
	})
}
