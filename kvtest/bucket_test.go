package kvtest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
)

// A failing test logs to a string.
type failing struct {
	testing.TB
	failed   bool
	cleanups []func()
	log      strings.Builder
}

func (t *failing) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }
func (t *failing) Failed() bool                    { return t.failed }
func (t *failing) Log(args ...any)                 { fmt.Fprintln(&t.log, args...) }
func (t *failing) Logf(format string, args ...any) { fmt.Fprintf(&t.log, format, args...) }

// logOf runs a test and its cleanups in a bubble. The test fails unless it resets f.failed.
func logOf(t *testing.T, test func(f *failing)) (log string) {
	synctest.Test(t, func(t *testing.T) {
		f := &failing{TB: t, failed: true}
		test(f)
		for _, cleanup := range slices.Backward(f.cleanups) {
			cleanup()
		}
		log = f.log.String()
	})
	return log
}

func putAll(t testing.TB, b *kv.Bucket, entries ...string) {
	for _, entry := range entries {
		key, value, _ := strings.Cut(entry, "=")
		_, err := b.PutString(t.Context(), key, value)
		require.NoError(t, err)
	}
}

func TestPassingTestLogsNothing(t *testing.T) {
	require.Empty(t, logOf(t, func(f *failing) {
		putAll(f, kvtest.NewBucket(f, kv.Config{}), "a=1")
		f.failed = false
	}))
}

func TestLogHasTheLastEventsAndRevisions(t *testing.T) {
	lines := strings.Split(logOf(t, func(f *failing) {
		b := kvtest.NewBucket(f, kv.Config{History: 2})
		for i := range 450 {
			putAll(f, b, fmt.Sprintf("key%d=value", i))
		}
	}), "\n")
	require.Len(t, lines, 203)
	require.Equal(t, "timeline of bucket test, without its first 350 lines:", lines[0])
	require.Equal(t, "   0.000s  put key350=value: revision 351", lines[1])
	require.Equal(t, "   0.000s  put key449=value: revision 450", lines[100])
	require.Equal(t, "bucket test keeps 450 revisions:", lines[101])
	require.Equal(t, "351 key350=value", lines[102])
	require.Equal(t, "450 key449=value", lines[201])
}

func TestTimelineHasEachKindOfEvent(t *testing.T) {
	log := logOf(t, func(f *failing) {
		ctx, b := f.Context(), kvtest.NewBucket(f, kv.Config{LimitMarkerTTL: time.Minute})
		author := kv.Headers(map[string][]string{"Author": {"ann"}})
		_, _ = b.Create(ctx, "lock", []byte("ann"), kv.KeyTTL(10*time.Minute), author)
		for range 500 {
			time.Sleep(time.Second)
			_, _ = b.Create(ctx, "lock", []byte("bob"))
		}
		time.Sleep(time.Hour)
		_, _ = b.Update(ctx, "lock", []byte("ann"), 1)
		_, _ = b.Apply(ctx, kv.PutOp("a", nil), kv.PurgeOp("a"), kv.PutOp("b", []byte("1")))
		_, _ = b.Apply(ctx, kv.PutOp("c", nil), kv.DeleteOp("b", kv.LastRevision(1)))
		attempts := 0
		_, _ = b.Transact(ctx, func(tx *kv.Tx) error {
			if err := tx.Create("c", []byte("mine")); err != nil {
				return err
			}
			if attempts++; attempts == 1 {
				putAll(f, b, "c=rival")
			}
			return nil
		})
		_, _ = b.Erase(ctx, "b", 5)
	})
	require.Equal(t, `timeline of bucket test:
   0.000s  put lock=ann: revision 1, TTL 10m0s
   1.000s  put lock=bob: rejected, the key already has revision 1 (500 times, until 500.000s)
 600.000s  lock=ann expires: it was revision 1
 600.000s  limit marker for lock: revision 2
4100.000s  put lock=ann: rejected, expected revision 1, but the key does not exist
4100.000s  put a=: revision 3
4100.000s  purge a: revision 4
4100.000s  put b=1: revision 5
4100.000s  delete b: rejected, expected revision 1, but the newest is 5
4100.000s  put c=rival: revision 6
4100.000s  a transaction is retried
4100.000s  put c=mine: rejected, the key already has revision 6
4100.000s  b=1 is erased: it was revision 5
bucket test keeps 2 revisions:
4 a PURGE
6 c=rival
`, log)
}

func TestTimelineShowsLimits(t *testing.T) {
	var tooLarge error
	log := logOf(t, func(f *failing) {
		b := kvtest.NewBucket(f, kv.Config{MaxBytes: 12, MaxValueSize: 8, Evict: true})
		putAll(f, b, "a=12345678", "b=12345678")
		_, tooLarge = b.PutString(f.Context(), "c", "123456789")
	})
	require.ErrorIs(t, tooLarge, kv.ErrValueTooLarge)
	require.Contains(t, log, "a=12345678 is evicted: it was revision 1\n")
	require.Contains(t, log, "rejected put c=123456789: "+tooLarge.Error()+"\n")
}

func TestLogShowsTheStartOfLongValuesOnOneLine(t *testing.T) {
	log := logOf(t, func(f *failing) {
		putAll(f, kvtest.NewBucket(f, kv.Config{}), "long=x"+strings.Repeat("é", 500), "raw=\x1b[2J\n\xff")
	})
	require.Equal(t, `timeline of bucket test:
   0.000s  put long=x`+strings.Repeat("é", 49)+`... [1001 bytes]: revision 1
   0.000s  put raw="\x1b[2J\n\xff": revision 2
bucket test keeps 2 revisions:
1 long=x`+strings.Repeat("é", 99)+`... [1001 bytes]
2 raw="\x1b[2J\n\xff"
`, log)
}

func TestLogOnFailureRecordsOneBucketOfADirectory(t *testing.T) {
	log := logOf(t, func(f *failing) {
		db, err := kv.Open(f.TempDir())
		require.NoError(f, err)
		f.Cleanup(func() { require.NoError(f, db.Close()) })
		b, err := db.CreateBucket(f.Context(), kv.Config{Bucket: "b", TTL: time.Minute})
		require.NoError(f, err)
		other, err := db.CreateBucket(f.Context(), kv.Config{Bucket: "other"})
		require.NoError(f, err)
		putAll(f, b, "earlier=1")
		kvtest.LogOnFailure(f, b)
		kvtest.LogOnFailure(f, b)
		putAll(f, other, "a=1")
		time.Sleep(90 * time.Second)
		putAll(f, b, "later=2")
	})
	require.Equal(t, `timeline of bucket b:
  60.000s  earlier expires: it was revision 1
  90.000s  put later=2: revision 2, TTL 1m0s
bucket b keeps 1 revisions:
2 later=2
`, log)
}

func TestLogOnFailureDoesNotVisitOtherBuckets(t *testing.T) {
	const others = 100
	f, db := &failing{TB: t}, kv.New()
	var b *kv.Bucket
	for i := range others + 1 {
		var err error
		b, err = db.CreateBucket(t.Context(), kv.Config{Bucket: fmt.Sprint("b", i)})
		require.NoError(t, err)
		kvtest.LogOnFailure(f, b)
	}
	allocations := testing.AllocsPerRun(10, func() { kvtest.LogOnFailure(f, b) })
	require.Less(t, allocations, float64(others/2), "a visit of a bucket allocates")
}
