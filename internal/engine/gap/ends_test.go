package gap

import (
	"bytes"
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

func TestListedLossOfVersion3IsIgnored(t *testing.T) {
	losses := decoded(t, savedWith(t, map[uint64]uint64{1: 2}))
	require.Empty(t, losses.List)
	listed := AnyDeletion(0)
	listed.Listed = true
	losses.List = List{listed}
	losses.Open = true
	require.Empty(t, losses.Active(1000, 0, 0).Deletions())
	require.False(t, losses.isProvisional())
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

func TestEndsAtTheLimitAreAllListed(t *testing.T) {
	markers := make(map[uint64]uint64, maxEnds)
	for i := range uint64(maxEnds) {
		markers[i+1] = i + 2
	}
	require.Zero(t, ListEnds(markers).omitted)
}

func TestCorruptEndsYieldOnlyWholeEntries(t *testing.T) {
	overflow := bytes.Repeat([]byte{0xff}, 11)
	for _, rest := range []Ends{{0x80}, {3}, {3, 0x80}, overflow, append(Ends{3}, overflow...)} {
		ends := append(Ends{2, 1}, rest...)
		require.Equal(t, map[uint64]uint64{1: 2}, maps.Collect(ends.All()), "%x", rest)
	}
}

func TestLoopOverEndsCanStop(t *testing.T) {
	for value := range ListEnds(map[uint64]uint64{1: 9, 3: 4}).ends.All() {
		require.EqualValues(t, 3, value)
		break
	}
}

func TestOpenLossCoversEndsBetweenTheirSaves(t *testing.T) {
	const start = 10 * endsPause
	list := ListEnds(map[uint64]uint64{1: 2})
	c := catalogOf(None())
	for range maxLossSaves {
		require.True(t, c.tracker.NoteEnd("a", start))
		require.True(t, c.tracker.IsUnsaved())
		c.tracker.SetEnds(list, start)
		c.beforeAppend()
	}
	require.True(t, c.tracker.HasEnds(list))
	require.False(t, c.tracker.HasEnds(EndList{ends: list.ends, omitted: 4}))

	require.False(t, c.tracker.NoteEnd("a", start+endsPause-1))
	require.True(t, c.beforeAppend())
	require.True(t, c.reopen(9).Deletions().Covers("a", 8))
	require.False(t, c.reopen(9).Deletions().Covers("b", 8))
	require.False(t, c.tracker.HasEnds(list))

	require.True(t, c.tracker.NoteEnd("a", start+endsPause))
	c.tracker.SetEnds(list, start+endsPause)
	require.True(t, c.beforeAppend())
	require.Empty(t, c.reopen(9).Deletions())
}
