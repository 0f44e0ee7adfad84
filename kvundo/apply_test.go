package kvundo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/undo"
)

// A busyTarget has a service that writes right before each attempt of a rollback.
type busyTarget struct {
	bucketTarget
	before func(changes []kv.Change) error

	mu      sync.Mutex
	commits []int // their sizes
}

func (b *busyTarget) Revert(ctx context.Context, changes []kv.Change) error {
	if err := b.before(changes); err != nil {
		return err
	}
	err := b.bucketTarget.Revert(ctx, changes)
	if err == nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.commits = append(b.commits, len(changes))
	}
	return err
}

// spoiled returns a bucket in which a job has zeroed the price of each key, and the plan to undo
// that.
func spoiled(t *testing.T, keys int, opts Options) (*busyTarget, *Plan) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B", History: 20})
	require.NoError(t, err)
	for _, price := range []int{9, 0} {
		var ops []kv.Op
		for i := range keys {
			ops = append(ops, kv.PutOp(fmt.Sprint("k", i), fmt.Appendf(nil, `{"price":%d}`, price)))
		}
		_, err = b.Apply(t.Context(), ops...)
		require.NoError(t, err)
	}
	opts.Since = Revision(uint64(keys))
	plan, err := NewPlan(t.Context(), b, opts)
	require.NoError(t, err)
	return &busyTarget{Bucket: b}, plan
}

func keysLeft(verdicts []Verdict, reason Reason) (keys []string) {
	for _, v := range verdicts {
		if v.LeftAlone == reason {
			keys = append(keys, v.Key)
		}
	}
	return keys
}

func TestRollbackContinuesInBatchesOnlyBesideASteadyWriter(t *testing.T) {
	const many = 2*batchSize + 10
	for writes, commits := range map[int][]int{0: {many}, 2: {many - 2}, 3: {batchSize}, 4: {batchSize - 1, batchSize, 7}} {
		keys := writes
		for _, size := range commits {
			keys += size
		}
		b, plan := spoiled(t, keys, Options{})
		var written []string
		b.before = func(changes []kv.Change) (err error) {
			if len(written) < writes {
				written = append(written, changes[0].Now.Key)
				_, err = b.PutString(t.Context(), changes[0].Now.Key, "later")
			}
			return err
		}
		verdicts, inBatches, err := plan.applyTo(t.Context(), b)
		require.NoError(t, err)
		assert.Equal(t, commits, b.commits)
		assert.Equal(t, len(commits) > 1, inBatches)
		assert.Equal(t, written, keysLeft(verdicts, WrittenLater))
		assert.Len(t, keysLeft(verdicts, ""), keys-writes)
	}
}

func TestFailedRollbackReturnsOnlyTheKeysThatItHasWritten(t *testing.T) {
	b, plan := spoiled(t, 2*batchSize, Options{})
	errFull := errors.New("the server is full")
	b.before = func(changes []kv.Change) error {
		switch {
		case len(changes) > batchSize:
			return errors.ErrUnsupported
		case len(b.commits) > 0:
			return errFull
		}
		return nil
	}
	verdicts, inBatches, err := plan.applyTo(t.Context(), b)
	require.ErrorIs(t, err, errFull)
	assert.Equal(t, plan.Keys[:batchSize], verdicts)
	assert.False(t, inBatches, "no concurrent write was the cause")
}

// The entries show only the end of the bucket's TTL, which each write starts again.
func TestMergeKeepsADeadlineBeyondTheTTLOfTheBucket(t *testing.T) {
	for _, opts := range []Options{{Merge: true, Until: Revision(2)}, {Fields: []string{"price"}}} {
		for _, isBusy := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B", History: 20, TTL: time.Hour})
				require.NoError(t, err)
				deadline := time.Now().Add(90 * time.Minute)
				put := func(value string) {
					_, err := b.PutString(t.Context(), "k", value, kv.KeyTTL(time.Until(deadline)))
					require.NoError(t, err)
				}
				put(`{"price":9}`)
				put(`{"price":0}`)
				put(`{"price":0,"note":1}`)
				opts.Since = Revision(1)
				plan, err := NewPlan(t.Context(), b, opts)
				require.NoError(t, err)
				if isBusy {
					put(`{"price":0,"note":2}`)
				}
				time.Sleep(50 * time.Minute)
				_, err = plan.Apply(t.Context())
				require.NoError(t, err)
				e, err := b.Get(t.Context(), "k")
				require.NoError(t, err)
				assert.Contains(t, string(e.Value), `"price":9`)
				assert.WithinDuration(t, deadline, e.Expires, 0)
			})
		}
	}
}

func TestRollbackStopsAtTheFirstError(t *testing.T) {
	errFull := errors.New("the server is full")
	for _, c := range []struct {
		keys int
		err  error
	}{{1, errFull}, {2, errFull}, {2, kv.ErrRevisionMismatch}} { // no key explains that mismatch
		b, plan := spoiled(t, c.keys, Options{})
		attempts := 0
		b.before = func([]kv.Change) error {
			attempts++
			return c.err
		}
		verdicts, _, err := plan.applyTo(t.Context(), b)
		assert.ErrorIs(t, err, c.err)
		assert.Empty(t, verdicts)
		assert.Equal(t, 1, attempts)
	}
}

func TestRollbackOnATargetWithoutBatches(t *testing.T) {
	const keys = 300
	for _, failure := range []error{nil, errors.New("the server is full")} {
		b, plan := spoiled(t, keys, Options{})
		var attempts atomic.Int64
		b.before = func(changes []kv.Change) error {
			if len(changes) > 1 {
				return errors.ErrUnsupported
			}
			attempts.Add(1)
			return failure
		}
		verdicts, _, err := plan.applyTo(t.Context(), b)
		require.ErrorIs(t, err, failure)
		if failure == nil {
			assert.Equal(t, plan.Keys, verdicts)
			assert.Len(t, b.commits, keys)
		} else {
			assert.Empty(t, verdicts)
			assert.Less(t, int(attempts.Load()), keys)
		}
	}
}

// A replica can lack the write that its server reports.
func TestKeyWhoseNewWriteIsNotVisibleIsLeftAlone(t *testing.T) {
	b, plan := spoiled(t, 1, Options{Merge: true})
	attempts := 0
	b.before = func([]kv.Change) error {
		attempts++
		return kv.ErrRevisionMismatch
	}
	verdicts, _, err := plan.applyTo(t.Context(), b)
	require.NoError(t, err)
	assert.Equal(t, []Verdict{{Key: "k0", LeftAlone: WrittenLater}}, verdicts)
	assert.Equal(t, 1, attempts)
}

func TestPlanWithoutChangesCommitsNothing(t *testing.T) {
	b, plan := spoiled(t, 1, Options{Pattern: "other"})
	b.before = func([]kv.Change) error { return nil }
	verdicts, _, err := plan.applyTo(t.Context(), b)
	require.NoError(t, err)
	assert.Equal(t, []Verdict{}, verdicts, "its JSON is a list")
	assert.Empty(t, b.commits)
}

type targetWithoutHistory struct{ bucketTarget }

func (targetWithoutHistory) History(context.Context, string) ([]kv.Entry, error) {
	return nil, kv.ErrClosed
}

func TestMergeThatCannotReadTheNewWritesFails(t *testing.T) {
	b, plan := spoiled(t, 1, Options{Merge: true})
	_, err := b.PutString(t.Context(), "k0", `{"price":0,"note":1}`)
	require.NoError(t, err)
	verdicts, _, err := plan.applyTo(t.Context(), targetWithoutHistory{b.bucketTarget})
	assert.ErrorIs(t, err, kv.ErrClosed)
	assert.Empty(t, verdicts)
}

// The scripts are those of proof_test.go. After the word "server", the plan is for a server.
func TestWritesBetweenThePlanAndApply(t *testing.T) {
	for _, c := range []struct {
		history                 uint8
		script, meanwhile, want string
	}{
		{5, "p9n1 at [p0n1] other merge", "erase", "later"},
		{5, "p9n1 at [p0n1] merge", "<p0n2>", "p9n2"},
		{5, "p9n1 at [p0n1] field", "<p0n2>", "<p9n2>"},
		{5, "p9n1 at [p0n1] merge", "erase1 p0n2", "p9n2"},
		{5, "p9n1 at [p0n1] merge", "erase - p1n2", `conflicts [""]`},
		{2, "p9n1 at [p0n1] merge", "p0n2 p0n3", "p9n3 shallow"},
		{2, "p9n1 at [p0n1] field", "p0n2 p0n3", "p9n3"},
		{2, "p9n1 at [p0n1/1h] field", "p0n2 p0n3", "p9n3"},

		// On a server, a value with a TTL removes the history of its key.
		{5, "p9n1 at [p0n1] field", "erase p0n2/1h", "later"},
		{5, "server p9n1 at [p0n1] field", "erase p0n2/1h", "p9n2 with TTL"},
		{5, "server p9n1 at [p0n1] field", "erase p0n2", "later"},
	} {
		t.Run(c.script+", then "+c.meanwhile, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				script, onServer := strings.CutPrefix(c.script, "server ")
				m, s := stage(t, c.history, script)
				plan, _, err := internals{}.NewPlan(t.Context(), m.b, *s, undo.Options{OnServer: onServer})
				require.NoError(t, err)
				m.performAll(s, c.meanwhile)
				verdicts, err := plan.Apply(t.Context())
				require.NoError(t, err)
				checkForm(t, verdicts)
				assert.Equal(t, c.want, m.describeApplied(verdictOf(verdicts, "a"), false))
			})
		})
	}
}

func TestBusyKeyIsMergedAgainUpToFiveTimes(t *testing.T) {
	for _, opts := range []Options{{Merge: true, Until: Revision(2)}, {Fields: []string{"price"}}} {
		for writes, price := range map[int]int{5: 9, 6: 0} {
			b, plan := spoiled(t, 1, opts)
			planned := slices.Clone(plan.Keys)
			note := 0
			b.before = func([]kv.Change) (err error) {
				if note < writes {
					note++
					_, err = b.PutString(t.Context(), "k0", fmt.Sprintf(`{"price":0,"note":%d}`, note))
				}
				return err
			}
			verdicts, _, err := plan.applyTo(t.Context(), b)
			require.NoError(t, err)
			e, err := b.Get(t.Context(), "k0")
			require.NoError(t, err)
			assert.Equal(t, fmt.Sprintf(`{"price":%d,"note":%d}`, price, writes), string(e.Value))
			assert.Equal(t, price == 0, verdicts[0].LeftAlone == WrittenLater)
			assert.Equal(t, planned, plan.Keys)
		}
	}
}

func TestFieldThatIsChangedAfterThePlanStays(t *testing.T) {
	b, plan := spoiled(t, 2, Options{Fields: []string{"price"}})
	for key, value := range map[string]string{"k0": `{"price":7}`, "k1": `{"price":9}`} {
		_, err := b.PutString(t.Context(), key, value)
		require.NoError(t, err)
	}
	verdicts, err := plan.Apply(t.Context())
	require.NoError(t, err)
	require.Len(t, verdicts, 1, "k1 has nothing left to undo")
	assert.Equal(t, Verdict{Key: "k0", LeftAlone: Superseded, Merged: true, Conflicts: []string{"price"}}, verdicts[0])
}

func TestNewRecordUnderAPlannedKeyGetsNoFieldOfTheOldOne(t *testing.T) {
	erase := func(t *testing.T, b *kv.Bucket) {
		_, err := b.Erase(t.Context(), "k", 2)
		require.NoError(t, err)
	}
	expire := func(*testing.T, *kv.Bucket) { time.Sleep(2 * time.Minute) }
	for name, c := range map[string]struct {
		history uint8
		remove  func(*testing.T, *kv.Bucket)
	}{"erased": {5, erase}, "expired": {5, expire}, "expired with a full history": {2, expire}} {
		for _, opts := range []Options{{Merge: true}, {Fields: []string{"email"}}} {
			synctest.Test(t, func(t *testing.T) {
				db := kv.New()
				defer db.Close()
				b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: c.history})
				require.NoError(t, err)
				put := func(value string, opts ...kv.PutOption) {
					_, err := b.PutString(t.Context(), "k", value, opts...)
					require.NoError(t, err)
				}
				put(`{"name":"old","email":"old@example.org"}`)
				put(`{"name":"old"}`, kv.KeyTTL(time.Minute))
				opts.Since = Revision(1)
				plan, err := NewPlan(t.Context(), b, opts)
				require.NoError(t, err)

				c.remove(t, b)
				put(`{"name":"new"}`)
				put(`{"name":"newer"}`)
				verdicts, err := plan.Apply(t.Context())
				require.NoError(t, err)
				assert.Equal(t, []Verdict{{Key: "k", LeftAlone: WrittenLater}}, verdicts, name)
			})
		}
	}
}
