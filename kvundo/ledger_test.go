package kvundo

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// The ledger has each record as it would be without the selected writes. Its incidents hide writes in
// every way that needs no operator: keys begin within the range, some revisions have a TTL, the bucket
// has one, the process restarts, and the service keeps writing during NewPlan. A rollback may then fail
// to repair a key, but it must name each key that differs from the ledger.

// planBesideWriter plans a rollback, during which the service writes at random moments.
func (m *incident) planBesideWriter(s Options) (*Plan, error) {
	filter := s.Filter
	s.Filter = func(key string) bool {
		if m.random.IntN(40) == 0 {
			for range m.random.IntN(12) {
				m.edit(false, false)
			}
			m.tick()
		}
		return filter == nil || filter(key)
	}
	return NewPlan(m.t.Context(), m.b, s)
}

// checkLedger compares a key that the verdicts do not name with the ledger.
func (m *incident) checkLedger(s *Options, v Verdict, key string) {
	events := m.eventsOf(key)
	for i := 1; i < len(events)-1; i++ { // between two selected writes, an expiry is a result of the first
		if events[i].removal != "" {
			events[i].isSelected = events[i-1].isSelected && events[i+1].isSelected
		}
	}
	got, _ := m.read(key)
	want, _ := beforeRun(events, s.Merge || s.Fields != nil)
	context := fmt.Sprintf("%s is %v after %+v\noptions %+v\nverdict %+v", key, got, events, *s, v)
	switch {
	case s.Fields != nil: // no key is created or deleted
		require.False(m.t, m.ofJob[got["a"]], "it stays wrong: %s", context)
		require.True(m.t, got == nil || want.value == nil || want.value["a"] == got["a"], "a good write is lost: %s", context)
	case hasPassed(want.deadline):
		require.Nil(m.t, got, "an expired value is back: %s", context)
	default:
		require.Equal(m.t, want.value, got, context)
	}
}

func TestRollbackNamesEachKeyThatDiffersFromTheLedger(t *testing.T) {
	repaired := map[string]int{}
	inIncidents(t, testsize.Scale(12, 150, 3000), func(m *incident) {
		oneIn := func(n int) bool { return m.random.IntN(n) == 0 }
		if m.evicts {
			return
		}
		m.erases, m.compacts, m.restores, m.isRange = false, false, false, false
		m.hasTTLs = oneIn(2)
		if oneIn(4) {
			m.setBucketTTL(15 * time.Second)
		}
		s := m.happen()
		if oneIn(3) {
			s.Fields = []string{"a"}
		}
		if oneIn(2) {
			m.restart()
		}
		plan, err := m.planBesideWriter(*s)
		if _, ok := errors.AsType[*NoWriterError](err); ok || s.Fields != nil && errors.Is(err, kv.ErrInvalidOption) {
			return // the writes of the job, or all records, have expired
		}
		require.NoError(m.t, err)
		verdicts, err := plan.Apply(m.t.Context())
		require.NoError(m.t, err)
		checkForm(m.t, verdicts)
		for _, key := range modelKeys {
			v := verdictOf(verdicts, key)
			if selects(s, key) && v.LeftAlone == "" && len(v.Conflicts) == 0 && !v.Check {
				m.checkLedger(s, v, key)
			}
		}
		if slices.ContainsFunc(verdicts, func(v Verdict) bool { return v.Change != nil && !v.Check }) {
			repaired[fmt.Sprint(s.Merge && s.Fields == nil, s.Fields, m.hasTTLs)]++
		}
	})
	if !testsize.IsQuick() { // so few incidents lack some kinds
		assert.Len(t, repaired, 6)
	}
}
