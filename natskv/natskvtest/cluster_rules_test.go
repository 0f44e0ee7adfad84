package natskvtest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

// A probe is a test whose log and failures are recorded instead of reported.
type probe struct {
	testing.TB
	cleanups  []func()
	failures  []string
	isSkipped bool
	hasFailed bool
	log       strings.Builder
}

func (p *probe) Cleanup(f func()) { p.cleanups = append(p.cleanups, f) }
func (p *probe) Skipped() bool    { return p.isSkipped }

func (p *probe) Failed() bool { return p.hasFailed || len(p.failures) > 0 }

func (p *probe) Log(args ...any)                 { fmt.Fprintln(&p.log, args...) }
func (p *probe) Logf(format string, args ...any) { fmt.Fprintf(&p.log, format, args...) }

func (p *probe) finish() {
	for _, cleanup := range slices.Backward(p.cleanups) {
		cleanup()
	}
}

func (p *probe) Error(args ...any) { p.failures = append(p.failures, fmt.Sprint(args...)) }

// failuresOf runs a test to its end in a bubble.
func failuresOf(t *testing.T, test func(*probe)) (failures []string) {
	synctest.Test(t, func(t *testing.T) {
		p := &probe{TB: t}
		test(p)
		p.finish()
		failures = p.failures
	})
	return failures
}

func shopOf(t testing.TB, rules ...faults.Fault) *kv.Bucket {
	b, err := natskvtest.Cluster(t, rules...).EnsureBucket(t.Context(), kv.Config{Bucket: "shop"})
	require.NoError(t, err)
	return b
}

func TestClusterReportsRulesThatSelectNoCall(t *testing.T) {
	fail := faults.Fail(kv.ErrNotWritten)
	const calls = `the calls were ["Put orders.1" "Event orders.1"]`
	for name, c := range map[string]struct {
		rules []faults.Fault
		want  []string
	}{
		"no rule":     {},
		"fires":       {rules: []faults.Fault{faults.Each("Put orders.*", fail)}},
		"second call": {rules: []faults.Fault{faults.Nth(2, "Put", fail)}},
		"event":       {rules: []faults.Fault{faults.Nth(1, "Event", faults.Delay(time.Second))}},
		"other key": {
			[]faults.Fault{faults.Each("Put ordres.*", fail)},
			[]string{`faults.Each("Put ordres.*", ...) has selected no call; matching calls: 0; ` + calls},
		},
		"too few calls": {
			[]faults.Fault{faults.Nth(3, "Put", fail)},
			[]string{`faults.Nth(3, "Put", ...) has selected no call; matching calls: 2; ` + calls},
		},
		"nested": {
			[]faults.Fault{faults.Each("Put", faults.Nth(3, "", fail))},
			[]string{`faults.Nth(3, "", ...) has selected no call; matching calls: 2; ` + calls},
		},
		"behind a fault that ends each call": {
			[]faults.Fault{fail, faults.Each("Put", faults.LoseAnswer)},
			[]string{`faults.Each("Put", ...) has selected no call; matching calls: 0; the calls were ["Put orders.1"]`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, failuresOf(t, func(p *probe) {
				b := shopOf(p, c.rules...)
				for range 2 {
					_, _ = b.PutString(p.Context(), "orders.1", "tea")
				}
			}))
		})
	}
}

func TestClusterWithoutCalls(t *testing.T) {
	rule := faults.Each("", faults.LoseRequest)
	failures := failuresOf(t, func(p *probe) { shopOf(p, rule) })
	require.Equal(t, []string{`faults.Each("", ...) has selected no call; matching calls: 0; its buckets had no calls`}, failures)

	require.Empty(t, failuresOf(t, func(p *probe) {
		shopOf(p, rule)
		p.isSkipped = true
	}))
}

func TestRuleMustSelectACallInEachTest(t *testing.T) {
	rule := faults.Nth(1, "Put", faults.Fail(kv.ErrNotWritten))
	test := func(p *probe) { _, _ = shopOf(p, rule).Put(p.Context(), "a", nil) }
	require.Empty(t, failuresOf(t, test))
	failures := failuresOf(t, test)
	require.Len(t, failures, 1)
	require.Contains(t, failures[0], "create it inside the test")
}

func TestRuleMustSelectACallOfEachDatabase(t *testing.T) {
	rule := faults.Each("Put orders.*", faults.Fail(kv.ErrNotWritten))
	failures := failuresOf(t, func(p *probe) {
		right, wrong := shopOf(p, rule), shopOf(p, rule)
		_, _ = right.Put(p.Context(), "orders.1", nil)
		_, _ = wrong.Put(p.Context(), "ordres.1", nil)
	})
	require.Len(t, failures, 1)
	require.Contains(t, failures[0], "Put ordres.1")
}

func TestOwnFaultsSeeOnlyTheCallsOfTheTest(t *testing.T) {
	var seen []string
	record := func(ctx context.Context, c *faults.Call, do func(context.Context) error) error {
		if c.Method != "Event" {
			seen = append(seen, c.Method)
		}
		return do(ctx)
	}
	require.Empty(t, failuresOf(t, func(p *probe) {
		_, err := shopOf(p, record, faults.Each("Put", record)).Put(p.Context(), "a", nil)
		require.NoError(p, err)
	}))
	require.Equal(t, []string{"Put", "Put"}, seen)
}

func TestClusterIsClosedAfterTheTest(t *testing.T) {
	var db *kv.DB
	t.Run("in real time", func(t *testing.T) { db = natskvtest.Cluster(t) })
	require.ErrorIs(t, db.Ping(t.Context()), kv.ErrClosed)
	t.Run("closed by the test", func(t *testing.T) { require.NoError(t, natskvtest.Cluster(t).Close()) })
}
