package typed_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

func groupsOf[G comparable](t *testing.T, x *typed.Index[task, G, float64]) (groups []typed.Group[G], last error) {
	t.Helper()
	for g, err := range x.Groups(t.Context()) {
		require.NoError(t, last, "an error is the last element")
		if last = err; err == nil {
			groups = append(groups, g)
		}
	}
	return groups, last
}

// indexWith returns an index whose only row is added to some groups.
func indexWith[G comparable](t *testing.T, names ...G) *typed.Index[task, G, float64] {
	b := newBoard(t)
	b.put("a", 0)
	return b.m.Index(func(_ task, add func(G, float64)) {
		for _, name := range names {
			add(name, 0)
		}
	})
}

func TestGroupsCountTheirPresentRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBoard(t)
		x := b.m.Index(byTag)
		b.put("a", 1, "red", "blue", "red")
		b.put("b", 2, "red")
		b.put("c", 3, "deleted")
		_, err := b.tasks.Put(t.Context(), "d", task{Tags: []string{"expired"}}, kv.KeyTTL(time.Second))
		require.NoError(t, err)
		groups, err := groupsOf(t, x)
		require.NoError(t, err)
		require.Len(t, groups, 4)

		b.delete("c")
		time.Sleep(time.Second)
		_, err = b.tasks.Bucket.PutString(t.Context(), "e", "not JSON")
		require.NoError(t, err)
		groups, err = groupsOf(t, x)
		require.ErrorIs(t, err, typed.ErrInvalidValue)
		require.Equal(t, []typed.Group[string]{{"blue", 1}, {"red", 2}}, groups)
	})
}

func TestGroupsAreASnapshot(t *testing.T) {
	b := newBoard(t)
	x := b.m.Index(byTag)
	b.put("a", 1, "blue", "red")
	var groups []typed.Group[string]
	for g, err := range x.Groups(t.Context()) {
		require.NoError(t, err)
		groups = append(groups, g)
		b.put("b", 2, "red", "white")
		b.lists("a b", x.In("red"))
	}
	require.Equal(t, []typed.Group[string]{{"blue", 1}, {"red", 1}}, groups)
}

func requireAscending[G comparable](t *testing.T, names ...G) {
	t.Helper()
	groups, err := groupsOf(t, indexWith(t, names...))
	require.NoError(t, err)
	var got []G
	for _, g := range groups {
		got = append(got, g.Name)
	}
	require.Equal(t, names, got)
}

func TestGroupsAscend(t *testing.T) {
	type name struct {
		done bool
		day  time.Time
		rest any
	}
	early, late := time.Unix(1, 9).UTC(), time.Unix(2, 0).UTC()
	requireAscending(t, -1, 2, 10)
	requireAscending[uint8](t, 1, 2, 200)
	requireAscending(t, [2]float64{-1, 5}, [2]float64{0.5, 1}, [2]float64{0.5, 2})
	requireAscending(t, name{false, late, nil}, name{true, early, nil}, name{true, late, nil},
		name{true, late, 1}, name{true, late, 2}, name{true, late, "a"})
}

func requireFoundByInstant[G comparable](t *testing.T, nameOf func(time.Time) G) {
	t.Helper()
	now := time.Now() // it has a monotonic reading
	spellings := []G{nameOf(now), nameOf(now.Round(0)), nameOf(now.In(time.FixedZone("east", 3600))), nameOf(now.UTC())}
	x := indexWith(t, spellings[:3]...)
	for _, name := range spellings {
		n, err := x.In(name).Count(t.Context())
		require.NoError(t, err)
		require.Equal(t, 1, n)
	}
	n, err := x.In(nameOf(now.Add(1))).Count(t.Context())
	require.NoError(t, err)
	require.Zero(t, n)
	groups, err := groupsOf(t, x)
	require.NoError(t, err)
	require.Equal(t, []typed.Group[G]{{nameOf(now.UTC()), 1}}, groups)
}

func TestTimesInGroupsSelectByInstant(t *testing.T) {
	type (
		day      time.Time
		embedded struct{ time.Time }
		visit    struct {
			room string
			span [2]day
			more any
		}
	)
	requireFoundByInstant(t, func(at time.Time) time.Time { return at })
	requireFoundByInstant(t, func(at time.Time) day { return day(at) })
	requireFoundByInstant(t, func(at time.Time) embedded { return embedded{at} })
	requireFoundByInstant(t, func(at time.Time) any { return at })
	requireFoundByInstant(t, func(at time.Time) visit { return visit{"hall", [2]day{1: day(at)}, visit{more: at}} })
}

func TestGroupWithAPointerToATimeIsRejected(t *testing.T) {
	type visit struct {
		room string
		day  *time.Time
	}
	for _, name := range []any{new(time.Now()), visit{"hall", new(time.Now())}} {
		x := indexWith(t, name)
		_, err := x.In(name).Count(t.Context())
		require.ErrorIs(t, err, kv.ErrInvalidOption)
		require.ErrorContains(t, err, "use a time.Time")
		_, err = groupsOf(t, x)
		require.ErrorIs(t, err, kv.ErrInvalidOption)
	}
	n, err := indexWith(t, visit{}).In(visit{}).Count(t.Context())
	require.NoError(t, err, "nil is equal to nil")
	require.Equal(t, 1, n)
}
