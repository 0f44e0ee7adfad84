package kvundo

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/undo"
)

func TestRecordThatCannotBeSplitIsNamed(t *testing.T) {
	for name, c := range map[string]struct{ field, before, now string }{
		"repeated name":   {"p", `{"n":1,"n":2,"p":9}`, `{"n":1,"n":2,"p":0}`},
		"NaN":             {"p", `{"p":9,"n":NaN}`, `{"p":0,"n":NaN}`},
		"byte order mark": {"p", "\ufeff" + `{"p":9}`, "\ufeff" + `{"p":0}`},
		"large":           {"p", `{"p":9}` + strings.Repeat(" ", 5<<20), `{"p":0}` + strings.Repeat(" ", 5<<20)},
		"nested before":   {"size.p", `{"size":{"n":1,"n":2,"p":9}}`, `{"size":{"p":0}}`},
		"nested now":      {"size.p", `{"size":{"p":9}}`, `{"size":{"n":1,"n":2,"p":0}}`},
	} {
		t.Run(name, func(t *testing.T) {
			m, s := stage(t, 5, "")
			s.By = nil
			m.writeWord("text", "1")
			_, err := m.b.PutString(t.Context(), "a", c.before)
			require.NoError(t, err)
			s.Since = Revision(m.newest())
			s.Fields = []string{c.field}
			_, err = m.b.PutString(t.Context(), "a", c.now)
			require.NoError(t, err)
			m.writeWord("text", "2")

			plan, err := NewPlan(t.Context(), m.b, *s)
			require.NoError(t, err)
			assert.Equal(t, []Verdict{{Key: "a", LeftAlone: NoObject}}, plan.Keys)
		})
	}
}

func TestPathHasAtMost32Names(t *testing.T) {
	assert.NoError(t, internals{}.CheckField(strings.Repeat("a.", 31)+"p"))
	_, err := newSelection(Options{Since: Revision(1), Fields: []string{strings.Repeat("a.", 32) + "p"}}, undo.Options{})
	assert.ErrorIs(t, err, kv.ErrInvalidOption)
	assert.ErrorContains(t, err, "at most 32 names")
}

func TestFieldOfAKeyThatIsTrimmedDuringThePlanIsRestoredOrNamed(t *testing.T) {
	for moment := range 12 {
		synctest.Test(t, func(t *testing.T) {
			m, s := stage(t, 4, "p9n5 at p8n5 [p0n5] p0n4 field")
			calls := 0
			s.Filter = func(string) bool {
				if calls == moment {
					m.performAll(s, "p0n3 p0n2")
				}
				calls++
				return true
			}
			plan, err := NewPlan(t.Context(), m.b, *s)
			require.NoError(t, err)
			v := verdictOf(plan.Keys, "a")
			assert.True(t, v.LeftAlone != "" || v.Check || strings.Contains(string(v.Change.Before.Value), `"p":8`), "%+v", v)
		})
	}
}

func TestUnknownStateOfAKeyWithoutAnObjectStopsNoRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := stage(t, 2, "p9n1 other at hole other other [p0n1] field")
		plan, err := NewPlan(t.Context(), m.b, *s)
		require.NoError(t, err)
		verdicts, err := plan.Apply(t.Context())
		require.NoError(t, err)
		assert.Equal(t, NoObject, verdictOf(verdicts, "y").LeftAlone)
	})
}

func TestKeyThatHasExpiredWithoutAMarkerIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := stage(t, 5, "replica")
		m.writeWord("b", "p1n1")
		m.performAll(s, "p9n1 at [p0n1] p0n2/2s save field")
		plan, err := NewPlan(t.Context(), m.b, *s)
		require.NoError(t, err)
		assert.Equal(t, []Verdict{{Key: "a", LeftAlone: NoObject}}, plan.Keys)
	})
}
