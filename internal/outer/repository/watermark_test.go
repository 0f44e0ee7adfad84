package repository

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

// The newest revision never falls here, so only the record can reveal a restore.
func TestARecordOfAnotherHistoryRevealsARestore(t *testing.T) {
	for name, c := range map[string]struct {
		record     store.Record
		isRestored bool
	}{
		"the last record":                       {putAt(4, "other", 40), false},
		"the last revision at an earlier time":  {putAt(4, "other", 39), true},
		"the last revision at a later time":     {putAt(4, "other", 41), true},
		"an earlier revision at the same time":  {putAt(3, "other", 40), false},
		"an earlier revision at a later time":   {putAt(3, "other", 41), true},
		"a later revision at the same time":     {putAt(5, "other", 40), false},
		"a later revision at an earlier time":   {putAt(5, "other", 39), true},
		"a listed record":                       {putAt(2, "tea", 20), false},
		"a listed revision at another time":     {putAt(2, "tea", 21), true},
		"a record that a full copy has dropped": {putAt(1, "tea", 10), true},
	} {
		s := newSketch(t)
		s.full(1, withShop(putAt(1, "tea", 10), putAt(2, "tea", 20), putAt(4, "other", 40)))
		s.full(2, withShop(putAt(2, "tea", 20), putAt(4, "other", 40)))
		s.next(3, withShop(c.record), func(d *draft) { d.lastChange().newest = 5 })
		_, coverage := s.writes(Query{Wants: func(key string) bool { return key == "tea" }})
		var want []BreakKind
		if c.isRestored {
			want = []BreakKind{Rewound}
		}
		assert.Equal(t, want, kindsOf(coverage.Breaks), name)
	}
}

func TestAWatermarkKnowsRecordsThatWereSavedOutOfOrder(t *testing.T) {
	var m watermark
	m.advance(3, &findings{stamps: []stamp{{revision: 2}, {revision: 3}, {revision: 1}}}, true)
	for i := range uint64(3) {
		require.True(t, m.hasListed(stamp{revision: i + 1}))
	}
}

func TestClonedPositionsAdvanceIndependently(t *testing.T) {
	withCapacity := append(make([]stamp, 0, 2), stamp{1, 10})
	start := position{listed: map[int64]*watermark{0: {revision: 1, selected: withCapacity}}}
	left, right := start.clone().listed[0], start.clone().listed[0]
	left.advance(2, &findings{stamps: []stamp{{2, 20}}}, false)
	right.advance(2, &findings{stamps: []stamp{{2, 21}}}, false)
	require.True(t, left.hasListed(stamp{2, 20}))
	require.True(t, right.hasListed(stamp{2, 21}))
}
