package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLowerLimitsApplyRightAfterTheirSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, _ := durable(Config{Depth: 1, TTL: time.Hour})
		put(t, e, "a", 0)
		time.Sleep(time.Minute)
		waiting := make(chan error, 1)
		save := func() error {
			require.NotNil(t, e.Newest("a"), "the save can still fail")
			e.Submit(t.Context(), []Write{putOfSize("b", 2)}, func(_ uint64, err error) { waiting <- err })
			synctest.Wait()
			return nil
		}
		require.NoError(t, e.Configure(t.Context(), Config{Depth: 1, TTL: time.Second, MaxValue: 1}, save, func() {}))
		require.Nil(t, e.Newest("a"))
		require.ErrorAs(t, <-waiting, new(*Rejection))
		put(t, e, "c", 0)
		time.Sleep(time.Second)
		require.Nil(t, e.Newest("c"))
	})
}

func TestExpiryContinuesAfterAFailedRemovalOfTheTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, _ := durable(Config{Depth: 1, TTL: time.Second, MarkerTTL: time.Hour})
		e.Start()
		put(t, e, "a", 0)
		require.Error(t, e.Configure(t.Context(), Config{Depth: 1}, func() error { return errClosed }, nil))
		time.Sleep(time.Minute)
		require.EqualValues(t, 2, e.Published(), "the limit marker")
	})
}
