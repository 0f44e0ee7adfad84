package engine_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/gap"
	"github.com/revkv/kv/store"
)

func TestSubmitCallsBackAfterAFailedLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup{role: asPartial, gaps: gap.None(), script: "put a"}.open(t)
		var results []error
		for _, b.log.readErr = range []error{errDisk, nil} {
			b.Submit(t.Context(), []engine.Write{{Op: store.Put, Key: "a"}}, func(_ uint64, err error) {
				results = append(results, err)
			})
			synctest.Wait()
		}
		require.Equal(t, []error{errDisk, nil}, results)
		require.EqualValues(t, 2, b.Published())
	})
}
