package explore_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/explore"
)

const day = 24 * time.Hour

var patient = explore.Options{Limit: time.Hour}

func TestLongWaitIsAccepted(t *testing.T) {
	for _, wait := range []time.Duration{day, 30 * day} {
		o := explore.Options{Bucket: jetstream.KeyValueConfig{TTL: wait}, Limit: time.Hour}
		explore.Explore(t, o, func(t *explore.T) {
			b := t.Client("ann")
			_, err := b.Put(t.Context(), "a", nil)
			require.NoError(t, err)
			time.Sleep(wait)
			_, err = b.Create(t.Context(), "a", nil)
			require.NoError(t, err)
		})
	}
}

func TestLongWaitAfterAFaultNeedsDuration(t *testing.T) {
	test := func(t *explore.T) {
		if _, err := t.Client("ann").Put(t.Context(), "a", nil); err != nil {
			time.Sleep(day)
		}
	}
	const report = "FAILED: the test does not end\nThe story ends after 1h0m0s"
	require.Contains(t, explore.Story(t, patient, test), report)
	require.Contains(t, explore.Story(t, explore.Options{Only: "answer lost: ann Put a #1"}, test), report)
	explore.Explore(t, explore.Options{Limit: time.Hour, Duration: 2 * day}, test)
}

func TestFaultMayRepeatTheWaitOfATest(t *testing.T) {
	for _, wait := range []time.Duration{50 * time.Minute, day} {
		test := func(t *explore.T) {
			time.Sleep(wait)
			if _, err := t.Client("ann").Put(t.Context(), "a", nil); err != nil {
				time.Sleep(wait / 2)
			}
		}
		explore.Explore(t, patient, test)
		explore.Explore(t, explore.Options{Only: "answer lost: ann Put a #1"}, test)
	}
}

func TestFailureAfterALongWaitRepeats(t *testing.T) {
	story := explore.Story(t, patient, func(t *explore.T) {
		time.Sleep(day)
		t.Log("awake")
		t.Error("late")
	})
	require.Contains(t, story, "86400.000s  awake\nFAILED: late\nTo repeat")
}

func TestEndlessTestIsReportedWithItsFirstHour(t *testing.T) {
	for name, wait := range map[string]func(*explore.T){
		"blocked": func(t *explore.T) { <-t.Context().Done() },
		"polling": func(t *explore.T) {
			for t.Context().Err() == nil {
				_, _ = t.Client("ann").Put(t.Context(), "a", nil)
				time.Sleep(7 * time.Minute)
			}
		},
	} {
		var overtimes atomic.Int32
		story := explore.Story(t, patient, func(t *explore.T) {
			timer := time.AfterFunc(2*time.Hour, func() {
				overtimes.Add(1)
				t.Log("overtime")
			})
			defer timer.Stop()
			wait(t)
		})
		assert.Contains(t, story, "FAILED: the test does not end\n"+
			"The story ends after 1h0m0s of fake time. If the test needs longer, set Options.Duration.\nTo repeat", name)
		assert.NotContains(t, story, "overtime", name)
		assert.EqualValues(t, 1, overtimes.Load(), name)
	}
}

func TestDurationIsStrict(t *testing.T) {
	o := explore.Options{Duration: time.Minute}
	story := explore.Story(t, o, func(*explore.T) { time.Sleep(time.Minute + time.Second) })
	require.Contains(t, story, "FAILED: the test does not end\nThe story ends after 1m0s")
}

func TestLongWaitOnAClusterNeedsDuration(t *testing.T) {
	test := func(t *explore.T) {
		db, err := natskv.OpenCluster(t.Context(), t.JetStream("ann"))
		require.NoError(t, err)
		defer db.Close()
		time.Sleep(time.Hour + time.Second)
	}
	require.Contains(t, explore.Story(t, explore.Options{Only: "no fault"}, test), "Options.Duration")
	require.Empty(t, explore.Story(t, explore.Options{Only: "no fault", Duration: 2 * time.Hour}, test))
}

// The overtime must not turn a hang into a run that is cut short because of its pause.
func TestEndlessPollingAfterALongPauseFails(t *testing.T) {
	story := explore.Story(t, patient, func(t *explore.T) {
		ctx := t.Context()
		b, err := t.Manager("ann").CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "claims", TTL: 15 * time.Minute})
		require.NoError(t, err)
		_, err = b.Create(ctx, "claim", nil)
		require.NoError(t, err)
		for ctx.Err() == nil {
			if _, err := b.Get(ctx, "claim"); !errors.Is(err, jetstream.ErrKeyNotFound) {
				return
			}
			time.Sleep(5 * time.Second)
		}
	})
	require.Contains(t, story, "FAILED: the test does not end")
}

func TestOnlyRepeatsALateFailureAfterGiveUp(t *testing.T) {
	test := func(t *explore.T) {
		var isPaid bool
		var client sync.WaitGroup
		client.Go(func() {
			if _, err := t.Client("ann").Create(t.Context(), "paid", nil); err != nil {
				t.GiveUp(err)
			}
			isPaid = true
		})
		client.Wait()
		time.Sleep(day)
		if _, err := t.Bucket().Get(t.Context(), "paid"); err == nil && !isPaid {
			t.Error("paid in secret")
		}
	}
	const fault = "answer lost: ann Create paid #1"
	require.Contains(t, explore.Story(t, patient, test), fault)
	require.Contains(t, explore.Story(t, explore.Options{Only: fault}, test), "paid in secret")
}
