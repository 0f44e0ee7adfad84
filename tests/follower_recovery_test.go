package tests_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/typed"
)

var errRejected = errors.New("rejected")

// A strictView rejects the value "typo", and the removal of the key "required".
type strictView struct {
	*kv.Copy
	values map[string]string
	calls  []string
}

func newStrictView(b *kv.Bucket) *strictView {
	v := &strictView{values: map[string]string{}}
	set := func(e kv.Entry) error {
		v.calls = append(v.calls, e.Key+"="+string(e.Value))
		if string(e.Value) == "typo" {
			return errRejected
		}
		v.values[e.Key] = string(e.Value)
		return nil
	}
	gone := func(key string) error {
		v.calls = append(v.calls, "gone "+key)
		if key == "required" {
			return errRejected
		}
		delete(v.values, key)
		return nil
	}
	v.Copy = b.Copy(">", set, gone)
	return v
}

// assign writes pairs such as "a=1".
func assign(t *testing.T, b *kv.Bucket, pairs ...string) {
	t.Helper()
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		require.NoError(t, errOf(b.PutString(t.Context(), key, value)))
	}
}

func currentValues(t *testing.T, b *kv.Bucket) map[string]string {
	t.Helper()
	values := map[string]string{}
	for e, err := range b.Entries(t.Context(), ">") {
		require.NoError(t, err)
		values[e.Key] = string(e.Value)
	}
	return values
}

func TestCopyContinuesAfterACorrection(t *testing.T) {
	for name, correct := range map[string]func(*testing.T, *kv.Bucket){
		"rewritten":   func(t *testing.T, b *kv.Bucket) { assign(t, b, "a=2") },
		"more typos":  func(t *testing.T, b *kv.Bucket) { assign(t, b, "a=typo", "b=typo", "a=2", "b=2") },
		"deleted":     func(t *testing.T, b *kv.Bucket) { require.NoError(t, errOf(b.Delete(t.Context(), "a"))) },
		"purged":      func(t *testing.T, b *kv.Bucket) { require.NoError(t, errOf(b.Purge(t.Context(), "a"))) },
		"erased":      func(t *testing.T, b *kv.Bucket) { require.NoError(t, errOf(b.Erase(t.Context(), "a", 99))) },
		"has expired": func(*testing.T, *kv.Bucket) { time.Sleep(time.Hour) },
	} {
		for _, history := range []uint8{1, 10} {
			t.Run(fmt.Sprint(name, ", history ", history), func(t *testing.T) {
				apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
					ctx := t.Context()
					b := apitest.NewBucket(t, db, kv.Config{History: history})
					assign(t, b, "a=1", "b=1", "unchanged=1")
					running, starting := newStrictView(b), newStrictView(b)
					require.NoError(t, running.Update(ctx))
					require.NoError(t, errOf(b.PutString(ctx, "a", "typo", kv.KeyTTL(time.Minute))))
					assign(t, b, "later=1")
					views := []*strictView{running, starting}
					for _, v := range views {
						require.ErrorIs(t, v.Update(ctx), errRejected)
						v.calls = nil
						require.ErrorIs(t, v.Update(ctx), errRejected)
						require.Equal(t, []string{"a=typo"}, v.calls)
					}

					correct(t, b)
					for _, v := range views {
						require.NoError(t, v.Update(ctx))
						require.Equal(t, currentValues(t, b), v.values)
						require.NotContains(t, v.calls, "unchanged=1")
						require.True(t, v.IsCurrent())
					}

					running.calls = nil
					assign(t, b, "c=1", "c=2")
					require.NoError(t, running.Update(ctx))
					require.Equal(t, history > 1, slices.Contains(running.calls, "c=1"), "only a retry skips revisions")
				})
			})
		}
	}
}

// A write to another database can take effect although it times out.
func TestCopyRemovesAKeyWhoseFailedSetTookEffect(t *testing.T) {
	for _, history := range []uint8{1, 10} {
		ctx := t.Context()
		b := apitest.NewBucket(t, kv.New(), kv.Config{History: history})
		view := map[string]bool{}
		outcome := os.ErrDeadlineExceeded
		set := func(e kv.Entry) error {
			view[e.Key] = true
			return outcome
		}
		gone := func(key string) error {
			delete(view, key)
			return nil
		}
		c := b.Copy(">", set, gone)
		require.NoError(t, c.Update(ctx))
		assign(t, b, "a=1")
		require.ErrorIs(t, c.Update(ctx), os.ErrDeadlineExceeded)

		require.NoError(t, errOf(b.Delete(ctx, "a")))
		outcome = nil
		require.NoError(t, c.Update(ctx))
		require.Empty(t, view)
	}
}

func TestCopyContinuesAfterARejectedRemoval(t *testing.T) {
	for _, how := range []string{"delete", "erase", "expiry", "resync"} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			b := apitest.NewBucket(t, kv.New(), kv.Config{History: 10})
			require.NoError(t, errOf(b.PutString(ctx, "required", "1", kv.KeyTTL(time.Minute))))
			v := newStrictView(b)
			if how == "resync" {
				v.Resume("a lost position", maps.Keys(currentValues(t, b)))
			} else {
				require.NoError(t, v.Update(ctx))
			}
			switch how {
			case "delete":
				require.NoError(t, errOf(b.Delete(ctx, "required")))
			case "expiry":
				time.Sleep(time.Hour)
			default:
				require.NoError(t, errOf(b.Erase(ctx, "required", 99)))
			}
			require.ErrorIs(t, v.Update(ctx), errRejected, how)
			require.ErrorIs(t, v.Update(ctx), errRejected, how)

			assign(t, b, "required=2")
			require.NoError(t, v.Update(ctx), how)
			require.Equal(t, map[string]string{"required": "2"}, v.values, how)
		})
	}
}

// In the new bucket, the revision of the rejected value stands for another write.
func TestCopyForgetsARejectedValueWithItsBucket(t *testing.T) {
	db := kv.New()
	b := apitest.NewBucket(t, db, kv.Config{})
	assign(t, b, "a=typo")
	v := newStrictView(b)
	require.ErrorIs(t, v.Update(t.Context()), errRejected)

	require.NoError(t, db.DeleteBucket(t.Context(), "B"))
	assign(t, apitest.NewBucket(t, db, kv.Config{}), "a=1")
	require.NoError(t, v.Update(t.Context()))
	require.Equal(t, map[string]string{"a": "1"}, v.values)
}

// An update that succeeds is exact, and a retry fails only if the bucket holds a rejected value.
func TestCopyIsExactAfterRejections(t *testing.T) {
	t.Parallel()
	for seed := range testsize.Pick[uint64](300, 5000) {
		synctest.Test(t, func(t *testing.T) {
			ctx, rng := t.Context(), rand.New(rand.NewPCG(seed, 2))
			b := apitest.NewBucket(t, kv.New(), kv.Config{History: uint8(1 + rng.IntN(4))})
			v, failed := newStrictView(b), false
			for n := range 100 {
				key := fmt.Sprint("k", rng.IntN(4))
				var opts []kv.PutOption
				if rng.IntN(3) == 0 {
					opts = append(opts, kv.KeyTTL(time.Duration(1+rng.IntN(5))*time.Second))
				}
				switch rng.IntN(10) {
				case 0, 1, 2:
					require.NoError(t, errOf(b.PutString(ctx, key, fmt.Sprint(n), opts...)))
				case 3:
					require.NoError(t, errOf(b.PutString(ctx, key, "typo", opts...)))
				case 4:
					require.NoError(t, errOf(b.Delete(ctx, key)))
				case 5:
					require.NoError(t, errOf(b.Erase(ctx, key, math.MaxUint64)))
				case 6:
					time.Sleep(time.Duration(rng.IntN(3000)) * time.Millisecond)
				default:
					want, err := currentValues(t, b), v.Update(ctx)
					if err == nil {
						require.Equal(t, want, v.values, "seed %d", seed)
					} else if failed {
						require.Contains(t, fmt.Sprint(want), "typo", "seed %d", seed)
					}
					failed = err != nil
				}
			}
		})
	}
}

// corruptBucket returns a bucket in which the revisions 2 and 3, of the keys a and b, are corrupt.
func corruptBucket(t *testing.T, history uint8) *kv.Bucket {
	dir := t.TempDir()
	db, err := kv.Open(dir, kv.SyncNever())
	require.NoError(t, err)
	assign(t, apitest.NewBucket(t, db, kv.Config{History: history}), "first=1", "a=intact", "b=intact", "last=1")
	require.NoError(t, db.Close())
	segments, err := filepath.Glob(filepath.Join(dir, "*", "*.seg"))
	require.NoError(t, err)
	data, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(segments[0], bytes.ReplaceAll(data, []byte("intact"), []byte("broken")), 0o600))

	db, err = kv.Open(dir, kv.SyncNever())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	return b
}

func TestViewsContinueAfterCorruptValuesAreReplaced(t *testing.T) {
	for _, history := range []uint8{1, 10} {
		ctx, b := t.Context(), corruptBucket(t, history)
		assign(t, b, "c=typo")
		v, m := newStrictView(b), typed.New[int](b).Map(">")
		for range 2 {
			require.ErrorIs(t, v.Update(ctx), kv.ErrCorrupt)
			require.ErrorIs(t, errOf(m.All(ctx)), kv.ErrCorrupt)
		}

		assign(t, b, "a=2")
		require.NoError(t, errOf(b.Delete(ctx, "b")))
		require.NoError(t, errOf(b.Delete(ctx, "c")))
		require.NoError(t, v.Update(ctx))
		require.Equal(t, map[string]string{"first": "1", "a": "2", "last": "1"}, v.values)
		all, err := m.All(ctx)
		require.NoError(t, err)
		require.Equal(t, map[string]int{"first": 1, "a": 2, "last": 1}, maps.Collect(all))
	}
}

// A watcher reports each corrupt revision, and has every key when it has caught up.
func TestWatcherContinuesAfterCorruptValuesAreReplaced(t *testing.T) {
	for _, history := range []uint8{1, 10} {
		b := corruptBucket(t, history)
		w, err := b.Watch(t.Context(), ">")
		require.NoError(t, err)
		read := func(n int) (events []string) {
			for range n {
				e, _, err := w.Poll()
				switch {
				case errors.Is(err, kv.ErrCorrupt):
					events = append(events, "corrupt")
				case e.CaughtUp:
					events = append(events, "caught up")
				default:
					events = append(events, e.Key)
				}
			}
			return events
		}
		complete := watch(t, b, []string{"a"}, kv.EveryRevision(10))
		require.Equal(t, []string{"first", "corrupt", "corrupt"}, read(3))
		assign(t, b, "a=2", "b=2")
		require.Equal(t, []string{"corrupt", "last", "a", "b", "caught up"}, read(5))
		for range 2 {
			require.ErrorIs(t, errOf(complete.Next(t.Context())), kv.ErrCorrupt, "EveryRevision skips nothing")
		}
	}
}

// The error of a missing key counts as success only if the view may lack the key.
func TestCopyAcceptsAMissingKeyOnlyAfterAFailure(t *testing.T) {
	for _, missing := range []error{os.ErrNotExist, kv.ErrKeyNotFound} {
		ctx := t.Context()
		b := apitest.NewBucket(t, kv.New(), kv.Config{})
		var outcome error
		c := b.Copy(">", func(kv.Entry) error { return outcome }, func(key string) error { return fmt.Errorf("%s: %w", key, missing) })
		assign(t, b, "held=1")
		require.NoError(t, c.Update(ctx))

		outcome = errRejected
		assign(t, b, "rejected=1")
		require.ErrorIs(t, c.Update(ctx), errRejected)
		require.NoError(t, errOf(b.Delete(ctx, "rejected")))
		require.NoError(t, c.Update(ctx))

		require.NoError(t, errOf(b.Delete(ctx, "held")))
		for range 2 {
			require.ErrorIs(t, c.Update(ctx), missing)
		}
	}
}

// After a successful retry of set, the view certainly holds the key.
func TestCopyReportsAMissingKeyAfterASuccessfulRetry(t *testing.T) {
	ctx := t.Context()
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	outcome := errRejected
	c := b.Copy(">", func(kv.Entry) error { return outcome }, func(string) error { return os.ErrNotExist })
	assign(t, b, "retried=1")
	require.ErrorIs(t, c.Update(ctx), errRejected)
	outcome = nil
	require.NoError(t, c.Update(ctx))

	require.NoError(t, errOf(b.Delete(ctx, "retried")))
	require.ErrorIs(t, c.Update(ctx), os.ErrNotExist)
}

func TestResumedCopyDropsOtherKeysAfterAFailure(t *testing.T) {
	ctx := t.Context()
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	assign(t, b, "eu.1=a", "us.1=a")
	view := currentValues(t, b)
	outcome := errRejected
	gone := func(key string) error {
		delete(view, key)
		return nil
	}
	c := b.Copy("eu.>", func(kv.Entry) error { return outcome }, gone)
	c.Resume(b.Position(2), maps.Keys(view))
	require.ErrorIs(t, c.Update(ctx), errRejected)
	outcome = nil
	require.NoError(t, c.Update(ctx))
	require.Equal(t, map[string]string{"eu.1": "a"}, view)
}

func TestCopyTakesNoOutageForAMissingKey(t *testing.T) {
	noSocket := &os.SyscallError{Syscall: "connect", Err: os.ErrNotExist}
	for name, test := range map[string]struct {
		key    string
		outage error
	}{
		"missing socket":    {"new", noSocket},
		"missing directory": {"held", os.ErrNotExist},
	} {
		ctx := t.Context()
		b := apitest.NewBucket(t, kv.New(), kv.Config{})
		var outcome error
		c := b.Copy(">", func(kv.Entry) error { return outcome }, func(string) error { return outcome })
		assign(t, b, "held=1")
		require.NoError(t, c.Update(ctx))
		outcome = test.outage
		assign(t, b, test.key+"=2")
		require.Error(t, c.Update(ctx), name)
		require.NoError(t, errOf(b.Delete(ctx, test.key)))
		for range 2 {
			require.Error(t, c.Update(ctx), name)
		}
	}
}

// A callback panics before or after it has taken effect, at random and for every value "typo".
func TestCopyIsExactAfterPanics(t *testing.T) {
	t.Parallel()
	for seed := range testsize.Pick[uint64](100, 3000) {
		synctest.Test(t, func(t *testing.T) {
			ctx, rng := t.Context(), rand.New(rand.NewPCG(seed, 3))
			b := apitest.NewBucket(t, kv.New(), kv.Config{History: uint8(1 + rng.IntN(4))})
			view, isFlaky := map[string]string{}, true
			mayPanic := func(always bool) {
				if always || isFlaky && rng.IntN(6) == 0 {
					panic(errRejected)
				}
			}
			set := func(e kv.Entry) error {
				mayPanic(false)
				view[e.Key] = string(e.Value)
				mayPanic(string(e.Value) == "typo")
				return nil
			}
			gone := func(key string) error {
				mayPanic(false)
				delete(view, key)
				mayPanic(false)
				return nil
			}
			c := b.Copy(">", set, gone)
			update := func() (succeeded bool) {
				defer func() { require.Contains(t, []any{nil, errRejected}, recover()) }()
				return c.Update(ctx) == nil
			}
			for n := range 100 {
				key := fmt.Sprint("k", rng.IntN(4))
				switch rng.IntN(9) {
				case 0, 1:
					assign(t, b, fmt.Sprint(key, "=", n%3))
				case 2:
					require.NoError(t, errOf(b.PutString(ctx, key, "brief", kv.KeyTTL(time.Second))))
				case 3:
					assign(t, b, key+"=typo")
				case 4:
					require.NoError(t, errOf(b.Delete(ctx, key)))
				case 5:
					time.Sleep(time.Second)
				default:
					if update() {
						require.Equal(t, currentValues(t, b), view, "seed %d", seed)
					}
				}
			}
			isFlaky = false
			for key, value := range currentValues(t, b) {
				if value == "typo" {
					assign(t, b, key+"=repaired")
				}
			}
			update() // it can still meet a superseded typo
			require.True(t, update(), "seed %d", seed)
			require.Equal(t, currentValues(t, b), view, "seed %d", seed)
		})
	}
}
