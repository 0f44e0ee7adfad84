package gap

import (
	"context"
	"encoding/json"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
)

// savedWith returns the encoded Gaps of a new bucket with these ends.
func savedWith(t *testing.T, markers map[uint64]uint64) (data []byte) {
	var tracker Tracker
	tracker.Set(None())
	tracker.Load(0, 0, 0)
	tracker.SetEnds(ListEnds(markers), 0)
	tracker.SaveLosses(func(_ context.Context, g *Gaps) (err error) {
		data, err = json.Marshal(tracker.ForSaving(g))
		return err
	})
	require.NotEmpty(t, data)
	return data
}

func decoded(t *testing.T, data []byte) *Losses {
	var g Gaps
	require.NoError(t, json.Unmarshal(data, &g))
	return g.Losses
}

func TestSavedEndsAreExact(t *testing.T) {
	markers := map[uint64]uint64{1: 900, 7: 900, 8: 9, 1 << 40: 1 << 62}
	losses := decoded(t, savedWith(t, markers))
	require.Equal(t, markers, maps.Collect(losses.Ends.All()))
	require.Empty(t, losses.Active(1000, 0, 0).Deletions())
	require.False(t, losses.isProvisional(), "an opening would need a save")
}

func TestEarlierReleaseReadsEndsAsALossOfAllKeys(t *testing.T) {
	losses := decoded(t, savedWith(t, map[uint64]uint64{1: 2}))
	losses.Ends = nil // an earlier release knows neither Ends nor Listed
	for i := range losses.List {
		losses.List[i].Listed = false
	}
	deletions := losses.Active(1000, 0, 0).Deletions()
	require.True(t, deletions.Covers("any.key", 2))
	require.True(t, deletions.Covers("any.key", 999))
}

func TestEndsBeyondTheLimitBecomeALoss(t *testing.T) {
	markers := map[uint64]uint64{}
	for i := range uint64(maxEnds + 1) {
		markers[2*i+1] = 2*i + 2
	}
	const omitted = 2*maxEnds + 2
	losses := decoded(t, savedWith(t, markers))
	require.Equal(t, maxEnds, len(maps.Collect(losses.Ends.All())))
	deletions := losses.Active(omitted+1, 0, 0).Deletions()
	require.False(t, deletions.Covers("key", omitted-1))
	require.True(t, deletions.Covers("key", omitted))
}
