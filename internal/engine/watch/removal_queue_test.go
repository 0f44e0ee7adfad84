package watch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine/index"
)

func TestRemovalsAreOrderedByRevisionAndArrival(t *testing.T) {
	var q removalQueue
	for i, revision := range []uint64{7, 0, 3, 0, 7, 0} {
		q.push(removal{Version: &index.Version{Key: "abcdef"[i : i+1], Revision: revision}})
	}
	order := ""
	for q.Len() > 0 {
		order += q.pop().Key
	}
	require.Equal(t, "bdfcae", order)
}
