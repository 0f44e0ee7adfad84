package loss

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/backend"
)

func TestEmptiedDirectoryIsALoss(t *testing.T) {
	s := newSite(t)
	s.write("shop", "lost=1", "same=1", "changed=1", "erased=1")
	s.write("users", "ann=1")
	at := s.lose()
	s.write("shop", "same=1", "changed=2", "erased=2")
	s.save()
	s.erase("shop", "erased")
	s.save()

	losses := s.find().Losses
	require.Len(t, losses, 1)
	assert.Equal(t, at, losses[0].Point.Time)
	assert.False(t, losses[0].IsPartOfDatabase)
	r := s.planInferred()
	assert.Equal(t, []string{"shop: missing lost; kept changed erased", "users: create; missing ann"}, describe(r.Plans))
	assert.Empty(t, r.Others)
	assert.False(t, r.IsComplete())
}

func TestImportedSeedHidesNoLoss(t *testing.T) {
	s := newSite(t)
	var seed bytes.Buffer
	require.NoError(t, s.write("seed", "k=1").Export(t.Context(), &seed))
	s.write("shop", "lost=1")
	s.lose()
	_, err := s.db.Import(t.Context(), &seed)
	require.NoError(t, err)
	s.write("shop", "new=1")
	s.save()

	r := s.planInferred()
	assert.Equal(t, []string{"shop: missing lost"}, describe(r.Plans))
	assert.True(t, r.report.Losses[0].IsPartOfDatabase)
	assert.True(t, r.IsComplete())
}

func TestRestoreIsOnlyNamed(t *testing.T) {
	s := newSite(t)
	s.write("shop", "price=1", "stays=1")
	before := s.save()
	s.write("shop", "price=0", "junk=1")
	s.restore(before)
	s.save()

	r := s.planInferred()
	assert.Empty(t, r.Plans)
	assert.Equal(t, []string{"shop: missing junk; outdated price"}, describe(r.Others))
}

func TestBucketThatWentFirstIsNamed(t *testing.T) {
	s := newSite(t)
	s.write("first", "k=1")
	s.write("second", "k=1")
	end := s.save()
	s.drop("first")
	s.lose()
	s.write("first")
	s.write("second")
	s.save()

	r := s.planInferred()
	assert.Equal(t, []string{"second: missing k"}, describe(r.Plans))
	require.Equal(t, []string{"first: missing k"}, describe(r.Others))
	assert.Equal(t, end, r.Others[0].Saved())
	assert.False(t, r.IsComplete())
}

func TestEarlierLossIsComparedWithTheBucketThatWillBeCreated(t *testing.T) {
	s := newSite(t)
	s.write("shop", "first=1", "same=1", "changed=1")
	s.lose()
	s.write("shop", "same=1", "changed=2")
	s.lose()
	s.write("other")
	s.save()
	assert.Equal(t, []string{"shop: create; missing changed same", "shop: missing first; kept changed"}, describe(s.planInferred().Plans))
}

func TestInterruptedRefillIsNoRepair(t *testing.T) {
	s := newSite(t)
	s.write("shop", "a=1", "b=1", "c=1")
	s.lose()
	s.write("shop")
	s.prune()
	s.write("shop", "a=1", "b=1")
	s.save()

	r := s.planInferred()
	require.Equal(t, []string{"shop: missing c"}, describe(r.Plans))
	assert.True(t, r.report.Losses[0].IsUncertain)
}

func TestRefillWhosePointsArePrunedHasNoVerdict(t *testing.T) {
	s := newSite(t)
	s.write("shop", "a=1", "b=1", "c=1")
	at := s.lose()
	s.write("shop", "a=1", "b=1")
	s.prune()

	r := s.planInferred()
	assert.Equal(t, at, r.report.Undecided)
	assert.Empty(t, r.Plans)
	assert.Equal(t, []string{"shop: missing c"}, describe(r.Others))
}

func TestFindLatestLimitsItsPassesOverThePoints(t *testing.T) {
	s := newSite(t)
	for day := range 6 {
		s.write("shop", fmt.Sprint("day", day, "=1"))
		s.lose()
	}
	all, latest := s.find(), FindLatest(s.task, s.points)
	require.Len(t, all.Losses, 5)
	assert.Zero(t, all.Unexamined)
	assert.Len(t, latest.Losses, 3)
	assert.Equal(t, all.Losses[3].Point.Time, latest.Unexamined)
}

func TestFindLatestSeesALossBehindManyReplacements(t *testing.T) {
	s := newSite(t)
	s.write("shop", "lost=1")
	for range 6 {
		s.lose()
		s.write("shop", "default=1")
	}
	s.save()
	r := FindLatest(s.task, s.points)
	assert.True(t, r.IsLost("shop"))
	assert.Zero(t, r.Unexamined)
}

func TestFindLatestSeesALossBehindManyPasses(t *testing.T) {
	s := newSite(t)
	s.write("shop", "lost=1")
	for range 6 {
		s.lose()
		s.write("shop", "session=1")
	}
	s.save()
	s.erase("shop", "session")
	s.save()
	assert.True(t, FindLatest(s.task, s.points).IsLost("shop"))
}

// A failingServer lets each request for a bucket time out, except the first ones.
type failingServer struct {
	backend.Backend
	responses, timeouts int
}

func (s *failingServer) Bucket(ctx context.Context, name string) (backend.Bucket, error) {
	if s.responses == 0 {
		s.timeouts++
		return nil, context.DeadlineExceeded
	}
	s.responses--
	return s.Backend.Bucket(ctx, name)
}

func TestRunWithoutALossWaitsForOneTimeout(t *testing.T) {
	s := newSite(t)
	s.write("shop")
	s.write("users")
	s.lose()
	for _, responses := range []int{0, 2} {
		server := &failingServer{Backend: s.target(), responses: responses}
		r, err := s.find().Plan(server, false)
		require.NoError(t, err)
		assert.ErrorContains(t, r.Unchecked, "bucket shop")
		assert.Equal(t, 1, server.timeouts)
	}
}
