package kvundo

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	repo "github.com/revkv/kv/internal/outer/repository"
	"github.com/revkv/kv/internal/outer/undo"
)

// These tests use the scripts of proof_test.go with the options that only the command sets.

func TestPlanForAServer(t *testing.T) {
	server := undo.Options{OnServer: true}
	for _, c := range []struct {
		script string
		extras undo.Options
		want   string
	}{
		{"[1/1h] at [1/1h]", undo.Options{}, "[1] with TTL"},
		{"[1/1h] at [1/1h]", server, ""}, // it keeps no deadline more exactly
		{"[1/1h] at [1/2h]", server, "[1] with TTL"},
		{"at other", undo.Options{Reached: 2}, "unnamed"},
		{"at other", undo.Options{Reached: 3}, "unnamed"},
		{"p9n1 at [p9n2] field", server, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, s := stage(t, 5, c.script)
			plan, _, err := internals{}.NewPlan(t.Context(), m.b, *s, c.extras)
			require.NoError(t, err)
			checkForm(t, plan.Keys)
			assert.Equal(t, c.want, m.describe(plan.Keys, plan.Gone), c.script)
		})
	}
}

// Revision 4 has no header that shows it to be a copy.
func TestCopyThatOnlyTheCallerKnows(t *testing.T) {
	for script, history := range map[string]uint8{"p9n1 at [p0n1] p7n1 p0n1 merge": 5, "p9n1 at [p0n1] end p7n1 p0n1 save merge": 1} {
		for copied, want := range map[uint64]string{3: "conflict", 4: "p9n1"} {
			synctest.Test(t, func(t *testing.T) {
				m, s := stage(t, history, script)
				isCopy := func(revision uint64, _ int64) bool { return revision == copied }
				plan, _, err := internals{}.NewPlan(t.Context(), m.b, *s, undo.Options{IsCopy: isCopy})
				require.NoError(t, err)
				assert.Equal(t, want, m.describe(plan.Keys, plan.Gone), script)
			})
		}
	}
}

func TestSavedValueReturnsToAServerWithoutItsInstructions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := stage(t, 1, "replica")
		headers := map[string][]string{"Author": {"ann"}, "Nats-Expected-Last-Subject-Sequence": {"0"}}
		m.replicate("a", scriptedWrite{value: "1", headers: headers})
		m.performAll(s, "save at [2] save")
		plan, _, err := internals{}.NewPlan(t.Context(), m.b, *s, undo.Options{OnServer: true})
		require.NoError(t, err)
		assert.Equal(t, map[string][]string{"Author": {"ann"}}, plan.Keys[0].Change.Before.Headers)
	})
}

func TestPointThatCannotConfirmAValueFailsThePlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := stage(t, 1, "replica 1 save")
		behind := map[string]error{"B": errors.New("the server does not respond")}
		catchUp := func(context.Context) (map[string]error, error) { return behind, nil }
		sameStream := func(string) bool { return true }
		w, err := repo.OpenWriter(m.db, m.repository, repo.Options{Keep: time.Hour, CatchUp: catchUp, SameStream: sameStream})
		require.NoError(t, err)
		_, err = w.Save(t.Context())
		require.ErrorIs(t, err, repo.ErrPartial)
		require.NoError(t, w.Close())
		m.performAll(s, "at [2] save")

		_, err = NewPlan(t.Context(), m.b, *s)
		assert.ErrorIs(t, err, repo.ErrPartial)
		assert.ErrorContains(t, err, "read a point of "+m.repository)

		// A key that cannot be read must not be taken for one without a value.
		closed, _ := stage(t, 1, "")
		require.NoError(t, closed.db.Close())
		readPoint := func(_ time.Time, read func(*kv.Bucket) error) error { return read(closed.b) }
		_, _, err = internals{}.NewPlan(t.Context(), m.b, *s, undo.Options{ReadPoint: readPoint})
		assert.ErrorIs(t, err, kv.ErrClosed)
	})
}

// The given earlier state is p9n1, which precedes each script.
func TestFieldsFromGivenStates(t *testing.T) {
	for script, want := range map[string]string{
		"at p0n2 p0n3 p0n4 all field":              "p9n4",
		"p8n1 p8n2 p8n3 at p0n4 all field":         "p9n4",
		"at p0n2 end p0n3 all field":               "p9n3",
		"p8n1 other at [p0n2] field":               "[p8n2] conflict",
		"save recreate at p0n2 hole end all field": "p9n2",
		"save recreate at [p0n2] hole end field":   "another past",
	} {
		t.Run(script, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, s := stage(t, 3, "p9n1")
				before, err := m.b.Get(t.Context(), "a")
				require.NoError(t, err)
				m.performAll(s, script)
				now, err := m.b.Get(t.Context(), "a")
				require.NoError(t, err)
				var compared []byte
				plan, _, err := internals{}.NewPlan(t.Context(), m.b, *s, undo.Options{
					Changes:  &[]kv.Change{{Before: before, Now: now}},
					OnObject: func(now, _ []byte) { compared = now },
				})
				if want == "another past" {
					require.ErrorIs(t, err, ErrOtherHistory)
					return
				}
				require.NoError(t, err)
				assert.Equal(t, now.Value, compared)
				assert.Equal(t, want, m.describe(plan.Keys, false))
			})
		})
	}
}
