package wal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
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
