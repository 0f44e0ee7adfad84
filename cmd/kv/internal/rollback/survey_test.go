package rollback

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// These tests use the scripts of proof_test.go where one call of Plan does not reach the case.

func (m *incident) surveyAll(s *Selection) *survey {
	v, err := s.survey(m.t.Context(), m.b, func(string) bool { return true })
	require.NoError(m.t, err)
	return v
}

func TestKeyThatChangesAfterTheSurveyIsLeftAlone(t *testing.T) {
	for _, c := range []struct{ script, meanwhile, want string }{
		{"1 at [2]", "3", "later"},
		{"at hole 1/9s [2]", "wait", "unknown"},
		{"at [1/9s] hole [2]", "wait", "unknown"},
		{"hole 1/20s at hole [2]", "wait", "unknown"},
	} {
		t.Run(c.script+", then "+c.meanwhile, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, s := stage(t, 5, c.script)
				v := m.surveyAll(s)
				m.performAll(s, c.meanwhile)
				plan := WriterPlan{Plan: Plan{Spared: &Spared{}}}
				trimmed, err := v.planKey(t.Context(), &plan, "a")
				require.NoError(t, err)
				if trimmed != nil {
					plan.Unknown = []string{"a"}
				}
				assert.Equal(t, c.want, m.verdict(&plan))
			})
		})
	}
}

func TestKeyThatChangesBeforeItsMergeKeepsItsPlan(t *testing.T) {
	for _, c := range []struct{ script, meanwhile, want string }{
		{"p9n1 at [p0n1] p0n2", "[p1n2]", "later"},
		{"p9n1 at [p0n1] p0n2 p0n3/9s [p1n3]", "wait", "mixed"},
	} {
		t.Run(c.script+", then "+c.meanwhile, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, s := stage(t, 9, c.script)
				plan, err := s.Plan(t.Context(), backend.Local{Bucket: m.b}, m.b)
				require.NoError(t, err)
				planned := slices.Clone(plan.Changes)
				v := m.surveyAll(s)
				m.performAll(s, c.meanwhile)
				require.NoError(t, v.merge(t.Context(), &plan))
				assert.Equal(t, planned, plan.Changes)
				plan.Changes = nil // they are stale
				assert.Equal(t, c.want, m.verdict(&plan))
			})
		})
	}
}

func TestOneEqualWriteDoesNotHideAnotherPast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := stage(t, 1, "hole at")
		twin, _ := stage(t, 1, "hole")
		// Only these last writes have the same time in both buckets.
		m.writeWord("a", "[1]")
		twin.writeWord("a", "[1]")
		time.Sleep(time.Second)
		twin.save()
		twin.useRepository(s)
		_, err := s.Plan(t.Context(), backend.Local{Bucket: m.b}, m.b)
		assert.ErrorContains(t, err, "are not those of bucket B")
	})
}

func TestNarrowKeepsTheKeysThatCanHoldDataOfTheRange(t *testing.T) {
	later, unsure, outside := Spared{Later: []string{"a"}}, Spared{Unsure: []string{"a"}}, Spared{Outside: []string{"a"}}
	for _, c := range []struct {
		history uint8
		script  string
		want    Spared
	}{
		{5, "1 at 2 end 3", later},
		{5, "1 at other end 2", outside},
		{1, "1 at 2 end 3", unsure},
		{1, "1 at 2 end 3 save", later},
		{1, "1 at hole end 2 save", outside},
		{1, "1 at 2 end 3 erase save", later}, // the key has disappeared since the plan
	} {
		t.Run(fmt.Sprintf("history %d: %s", c.history, c.script), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, s := stage(t, c.history, "all "+c.script)
				spared := Spared{Later: []string{"a"}}
				s.Narrow(t.Context(), m.b, &spared)
				assert.Equal(t, c.want, Spared{Later: spared.Later, Unsure: spared.Unsure, Outside: spared.Outside})
			})
		})
	}
}

func TestOnlyARangeOffersWritersAndOnlyItsOwn(t *testing.T) {
	for script, want := range map[string][]Share{
		"all at [1] other end": {{modelJobs[0], 2}},
		"all at [1] end other": {},
		"at [1] other end":     {},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, s := stage(t, 5, script)
			plan, err := s.Plan(t.Context(), backend.Local{Bucket: m.b}, m.b)
			require.NoError(t, err)
			assert.ElementsMatch(t, want, plan.Spared.OtherWriters(nil), script)
		})
	}
}
