package kvundo

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

// checkField compares a key with the model after a rollback of the field "a". It reports whether the
// key was changed.
func (m *incident) checkField(s *Options, v Verdict, key string) bool {
	t, events, was := m.t, m.eventsOf(key), m.expected(key)
	got, deadline := m.read(key)
	context := fmt.Sprintf("%s is %v after %+v\noptions %+v\nverdict %+v", key, got, events, *s, v)
	isNamed := v.LeftAlone != "" || len(v.Conflicts) > 0 || v.Check // the loop of the package comment
	if !selects(s, key) || !slices.ContainsFunc(events, func(e event) bool { return e.isSelected }) {
		require.Equal(t, was, got, context)
		require.False(t, isNamed && (m.knowsAll() || !selects(s, key)), context)
		return false
	}
	if was == nil {
		require.Nil(t, got, context)
		return false
	}
	others := maps.Clone(was)
	others["a"] = got["a"]
	require.Equal(t, others, got, "another field has changed: %s", context)
	require.True(t, deadline.Equal(events[len(events)-1].deadline), "deadline %v: %s", deadline, context)
	require.True(t, slices.ContainsFunc(events, func(e event) bool { return e.value["a"] == got["a"] }), "another past: %s", context)
	require.False(t, m.isErased(key, "a", got["a"]), "erased: %s", context)
	require.True(t, isNamed || !m.ofJob[got["a"]], "it stays wrong, and is not named: %s", context)
	require.True(t, isNamed || m.ofJob[was["a"]] || got["a"] == was["a"], "a good write is lost: %s", context)
	if m.knowsAll() && v.LeftAlone != NoObject {
		want, _ := beforeRun(events, true)
		require.Equal(t, want.value["a"], got["a"], context)
	}
	return got["a"] != was["a"]
}

func TestRollbacksOfFieldsAreAsInAModel(t *testing.T) {
	repaired := map[string]int{}
	inIncidents(t, testsize.Scale(8, 120, 3000), func(m *incident) {
		m.isRange = m.random.IntN(2) == 0
		s := m.happen()
		s.Fields = []string{"a"}
		kind := fmt.Sprintf("range %v, end %v, repository %v", m.isRange, m.hasEnd, m.usesRepository)
		repaired[kind] += m.undo(s, m.checkField)
	})
	if testsize.IsQuick() { // so few incidents lack some kinds
		return
	}
	assert.Len(t, repaired, 8)
	for kind, n := range repaired {
		assert.NotZero(t, n, kind)
	}
}
