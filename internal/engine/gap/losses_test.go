package gap

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func permanent(from, to uint64) Loss { return Loss{From: from, To: to, Until: never} }

func TestOnlyAdjacentLossesOfAKeyAreJoined(t *testing.T) {
	const key = "a.b.c.d.e.f.g.h" // as many tokens as are hashed
	for name, c := range map[string]struct {
		key    string
		loss   Loss
		length int
	}{
		"right before": {key, permanent(2, 4), 1},
		"right after":  {key, permanent(6, 8), 1},
		"earlier":      {key, permanent(2, 3), 2},
		"later":        {key, permanent(7, 8), 2},
		"other key":    {"b", permanent(6, 8), 2},
		"longer key":   {key + ".i", permanent(6, 8), 2},
		"temporary":    {key, Loss{From: 6, To: 8, Until: 100}, 2},
		"of a marker":  {key, Loss{From: 6, To: 8, Until: never, Deleted: true}, 2},
	} {
		var list List
		list.Add(key, permanent(4, 6), 0)
		list.Add(c.key, c.loss, 0)
		require.Len(t, list, c.length, name)
		for revision := range uint64(10) {
			inFirst := c.key == key && 4 <= revision && revision < 6
			inSecond := c.loss.From <= revision && revision < c.loss.To
			require.Equal(t, inFirst || inSecond, list.Covers(c.key, revision), "%s at %d", name, revision)
		}
	}
}

func TestListForgetsALossAtItsDeadline(t *testing.T) {
	var list List
	list.Add("a", Loss{To: 2, Until: 100}, 0)
	require.Len(t, list.Values(99), 1)
	require.Empty(t, list.Values(100))

	_, added := list.Add("b", Loss{To: 2, Until: 100}, 100)
	require.False(t, added)
	list.Add("c", permanent(1, 2), 100)
	require.Len(t, list, 1)
}

func TestFullListMergesTheNewestOfItsMostSimilarLosses(t *testing.T) {
	var list List
	list.Add("team.ann", permanent(1, 2), 0)
	list.Add("team.bob", permanent(3, 4), 0)
	list.Add("user.ann", permanent(5, 6), 0)
	list.Add("user.bob", permanent(7, 8), 0)
	list.Add("user.bob", Loss{From: 20, To: 21, Until: 100}, 0)
	for i := len(list); i < maxLosses; i++ {
		list.Add(fmt.Sprint("other", i), permanent(1, 2), 0)
	}
	require.False(t, list.Covers("user.ann", 7), "the list is exact up to its limit")

	list.Add("last", permanent(1, 2), 0)
	require.Len(t, list, maxLosses)
	require.True(t, list.Covers("user.ann", 7))
	require.False(t, list.Covers("team.ann", 3))
	require.False(t, list.Values(100).Covers("user.bob", 20), "a temporary loss stays temporary")

	list.Add("user.amy", permanent(30, 31), 0)
	require.True(t, list.Covers("user.amy", 30))
	require.False(t, list.Covers("team.ann", 3), "the merged loss absorbs similar keys")
}

func TestMergedLossAbsorbsLaterLossesOfItsKeys(t *testing.T) {
	users := unionOf("user.ann user.bob")
	list := List{{Keys: users, From: 1, To: 2, At: 10, Until: 100}}
	list.Add("user.amy", Loss{From: 8, To: 9, At: 20, Until: 200}, 0)
	require.Equal(t, List{{Keys: users, From: 1, To: 9, At: 20, Until: 200}}, list)
}

func TestLossesOfAnEarlierReleaseProveNothing(t *testing.T) {
	for _, losses := range []*Losses{nil, {}} {
		require.False(t, losses.IsComplete())
		require.False(t, losses.RecordsDeletions())
		require.False(t, losses.IsUncut(5))

		tracker := catalogOf(&Gaps{Losses: losses}).reopen(5)
		require.False(t, tracker.IsUncut(5))
		require.True(t, tracker.IsUncut(6))
	}
}

func TestKeysWithoutACommonTokenAreMergedByShape(t *testing.T) {
	var list List
	for i := range maxLosses {
		list.Add(fmt.Sprint("job-", i), permanent(1, 2), 0)
	}
	list.Add("config", permanent(8, 9), 0)
	require.False(t, list.Covers("config", 1))
}
