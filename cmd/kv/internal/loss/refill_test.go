package loss

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestNamedLossAndItsDoubt(t *testing.T) {
	tests := map[string]struct {
		since func(s *site) // what happens after the point
		want  string
		doubt Doubt
	}{
		"a deletion that no point has": {
			func(s *site) { s.drop("shop") },
			"shop: create; missing a b", NoDoubt,
		},
		"a saved new bucket": {
			func(s *site) {
				s.drop("shop")
				s.write("shop", "a=2")
				s.save()
				s.erase("shop", "a")
			},
			"shop: missing b; kept a", NoDoubt,
		},
		"an unsaved new bucket": {
			func(s *site) {
				s.drop("shop")
				s.write("shop", "a=2", "a", "c=2")
			},
			"shop: missing b; kept a", UnsavedSince,
		},
		"a bucket that lives on": {
			func(s *site) {
				s.erase("shop", "a")
				s.save()
			},
			"shop: missing a", NoEnd,
		},
		"a later deletion": {
			func(s *site) {
				s.write("shop", "a", "b=2")
				s.save()
				s.drop("shop")
			},
			"shop: create; missing b; kept a; rewritten b", LaterEnd,
		},
		"pruned points": {
			func(s *site) {
				s.open(s.TempDir())
				s.write("shop", "a=1")
				s.prune()
			},
			"shop: missing b", LacksPoints,
		},
		"nothing": {func(*site) {}, "shop: ", NoDoubt},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.write("other")
			s.write("shop", "a=1", "b=1")
			at := s.save()
			test.since(s)
			r := s.planPoint(at, "shop")
			require.Equal(t, []string{test.want}, describe(r.Plans))
			assert.Equal(t, test.doubt, r.Plans[0].Doubt)
			assert.False(t, r.IsComplete())
		})
	}
}

func TestEachBucketIsTakenAtItsLatestEnd(t *testing.T) {
	s := newSite(t)
	s.write("other")
	s.write("once", "k=1")
	s.write("twice", "first=1")
	first := s.save()
	s.drop("once")
	s.drop("twice")
	s.write("twice", "second=1")
	second := s.save()
	s.drop("twice")
	s.save()

	r := s.planEnds("once", "twice")
	require.Equal(t, []string{"once: create; missing k", "twice: create; missing second"}, describe(r.Plans))
	assert.Equal(t, []time.Time{first, second}, []time.Time{r.Plans[0].Saved(), r.Plans[1].Saved()})
	assert.Equal(t, []string{"twice: missing first"}, describe(r.Others))
}

func TestBucketWithoutAnEndIsRejected(t *testing.T) {
	s := newSite(t)
	s.write("shop", "k=1")
	at := s.save()
	s.erase("shop", "k")

	_, err := PlanEnds(s.task, s.points, []string{"shop"}, s.target())
	assert.Equal(t, &NoEndError{"shop"}, err)
	for _, unknown := range []string{"typo", ""} {
		_, err = PlanEnds(s.task, s.points, []string{unknown}, s.target())
		assert.ErrorIs(t, err, kv.ErrBucketNotFound)
		_, err = PlanPoint(s.task, s.points, s.point(at), []string{unknown}, s.target())
		assert.ErrorIs(t, err, kv.ErrBucketNotFound)
	}
}

func TestPointThatIsSavedDuringTheSearchIsNoEnd(t *testing.T) {
	s := newSite(t)
	s.write("other")
	s.write("shop", "old=1")
	end := s.save()
	s.drop("shop")
	s.write("shop", "new=1")
	p := newPlanner(&repository{task: s.task, name: s.points}, s.target())
	require.NoError(t, p.openNewest())
	s.save()

	life, err := p.lifetimeOf("shop")
	require.NoError(t, err)
	assert.Equal(t, []time.Time{end}, life.ends)
}

func TestOlderSnapshotHasOutdatedKeys(t *testing.T) {
	for name, writes := range map[string][]string{
		"behind the backup": {"n=1"},
		"past the backup":   {"n=1", "n=2", "n=3", "n=4", "n=5", "n=6"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.write("shop", "same=1", "price=1", "revoked=1", "returned=1", "returned")
			snapshot := s.save()
			s.write("shop", "price=2", "lost=2", "returned=2", "revoked")
			s.restore(snapshot)
			s.write("shop", writes...)
			s.save()
			assert.Equal(t, []string{"shop: missing lost; outdated price returned revoked"}, describe(s.planEnds("shop").Plans))
		})
	}
}

func TestArchiveIsAlwaysInDoubt(t *testing.T) {
	s := newSite(t)
	s.write("shop", "lost=1", "deleted=1")
	s.write("users", "ann=1")
	archive := s.db
	s.open(t.TempDir())
	s.write("shop", "deleted=2", "deleted")

	r := s.checked(PlanArchive(s.task, "monday.tar", archive, nil, s.target()))
	assert.Equal(t, []string{"shop: missing lost; kept deleted", "users: create; missing ann"}, describe(r.Plans))
	for _, p := range r.Plans {
		assert.Equal(t, FromArchive, p.Doubt)
	}
}
