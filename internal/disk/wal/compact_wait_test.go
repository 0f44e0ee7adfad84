package wal

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

// stepTime is how long a step takes in the tests of this file.
const stepTime = time.Second

func selectNoSegment(*segment) bool { return false }

func runToEnd(l *Log) error { return l.compaction.runWhile(func() bool { return true }) }

// throttleAppend waits like an append that starts a segment.
func throttleAppend(l *Log) error {
	l.compaction.requestCheck()
	l.compaction.throttle()
	return nil
}

// awaitRecovery waits like an append after a sync that has found the disk full.
func awaitRecovery(l *Log) error {
	l.set.active.poisoned.Store(true)
	l.appender.freezeIfPoisoned()
	return l.compaction.awaitFrozenCopy()
}

// runPassBriefly runs a pass whose context expires during the second step.
func runPassBriefly(l *Log, selects func(*segment) bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), stepTime*3/2)
	defer cancel()
	return l.compaction.runPass(ctx, &compactionPass{selects: selects})
}

func TestCallersWaitOnlyForTheStepsThatTheyNeed(t *testing.T) {
	for name, c := range map[string]struct {
		call  func(*Log) error
		steps float64
		err   error
	}{
		"an append": {throttleAppend, maxThrottleSteps, nil},
		"an append during a backoff": {func(l *Log) error {
			l.compaction.backoff = maxBackoff
			l.compaction.retryAt = time.Now().Add(maxBackoff)
			return throttleAppend(l)
		}, maxThrottleSteps, nil},
		"an append that is hardly ahead": {func(l *Log) error {
			l.env.GarbageRatio = 0.73
			return throttleAppend(l)
		}, 1, nil},
		"a recovery": {awaitRecovery, 1 + backlogSteps, nil},
		"a recovery during a pass": {func(l *Log) error {
			l.compaction.passes = []*compactionPass{{selects: l.compaction.isDirty}}
			return awaitRecovery(l)
		}, 1, nil},
		"Close": {func(l *Log) error {
			checkForWork(l)
			return l.Close()
		}, 1, nil},
		"a caller during Close": {func(l *Log) error {
			checkForWork(l)
			time.AfterFunc(stepTime/4, func() { _ = l.Close() })
			time.Sleep(stepTime / 2)
			return runToEnd(l)
		}, 0.5, store.ErrClosed},
		"a caller after a fatal error": {func(l *Log) error {
			_ = l.stopIfFatal(store.ErrFailed)
			return runToEnd(l)
		}, 0, nil},
		"a cancelled pass": {func(l *Log) error {
			return runPassBriefly(l, l.compaction.isDirty)
		}, 1.5, context.DeadlineExceeded},
		"a complete pass that is cancelled during its run": {func(l *Log) error {
			return runPassBriefly(l, selectNoSegment)
		}, 1.5, context.DeadlineExceeded},
		"a complete pass after an append": {func(l *Log) error {
			return runPassBriefly(l, func(*segment) bool {
				l.set.newest++ // stands in for the append
				return false
			})
		}, 0, nil},
		"a pass while an append waits for space": {func(l *Log) error {
			l.compaction.urgentRatio = 1 // a run would find no work, and complete the pass
			return runPassBriefly(l, selectNoSegment)
		}, 1.5, context.DeadlineExceeded},
	} {
		runInBubble(t, name, func(t *testing.T) {
			l, _ := logWithBacklog(t)
			l.compaction.syncActive = func() error {
				time.Sleep(stepTime)
				return nil
			}
			defer time.Sleep(2 * backlogSteps * stepTime) // for the remaining steps
			began := time.Now()

			require.ErrorIs(t, c.call(l), c.err)

			require.Equal(t, c.steps, float64(time.Since(began))/float64(stepTime))
		})
	}
}
