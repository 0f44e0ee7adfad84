package format

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

func TestPurgesKeepTheLatestMarkerOfEachKind(t *testing.T) {
	const markerTTL = 1
	var dropped Purges
	for _, r := range []store.Record{
		{Key: "a", Operation: store.Purge, Created: 1},
		{Key: "a", Operation: store.Purge, Created: 2},
		{Key: "a", Operation: store.Purge, Created: 3, Deadline: 103},
		{Key: "expired", Operation: store.Purge, Created: 4, Deadline: 5},
		{Key: "b", Operation: store.Purge | store.HasHeaders, Created: 5, Deadline: 6},
		{Key: "deleted", Operation: store.Delete, Created: 6},
		BlankRecord(1, 7),
	} {
		dropped.Add(EntryOf(&r, 0), markerTTL)
	}
	m := &Manifest{Bucket: "b", Purges: Purges(nil).With(dropped)}
	assert.Equal(t, Purges{{HashKey("b"), 5, 0}, {HashKey("a"), 3, 103}, {HashKey("a"), 2, 0}}, m.Purges)
	assert.Zero(t, m.Purges.ForgottenUpTo())

	text, err := m.Encode()
	require.NoError(t, err)
	parsed, err := ParseManifest(ManifestName, text)
	require.NoError(t, err)
	assert.Equal(t, m.Purges, parsed.Purges)
}

func TestPurgesAreBounded(t *testing.T) {
	var dropped Purges
	for i := range MaxPurges + 9 {
		dropped = append(dropped, Purge{Key: uint64(i), Created: int64(i + 1)})
	}
	listed := Purges(nil).With(dropped)
	assert.Len(t, listed, MaxPurges)
	assert.EqualValues(t, 10, listed.ForgottenUpTo())
	assert.EqualValues(t, 10, listed.Anonymized(map[uint64]bool{20: true, 21: true}).With(nil).ForgottenUpTo())
	assert.Equal(t, Purges(nil).With(dropped), listed, "a list is immutable")
}
