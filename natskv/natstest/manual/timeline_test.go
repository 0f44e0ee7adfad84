package manual

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

// A failedTest collects its log.
type failedTest struct {
	testing.TB
	cleanups []func()
	log      strings.Builder
}

func (t *failedTest) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }
func (t *failedTest) Failed() bool                    { return true }
func (t *failedTest) Log(args ...any)                 { fmt.Fprintln(&t.log, args...) }
func (t *failedTest) Logf(format string, args ...any) { fmt.Fprintf(&t.log, format, args...) }

// workOnJob claims a job, which takes 45 seconds, unless it is done or claimed.
func workOnJob(ctx context.Context, b jetstream.KeyValue, worker string) {
	for {
		job, err := b.Get(ctx, "job.1")
		if err != nil {
			return
		}
		if _, err := b.Create(ctx, "claim.1", []byte(worker), jetstream.KeyTTL(30*time.Second)); err == nil {
			time.Sleep(45 * time.Second)
			_ = b.Delete(ctx, "job.1", jetstream.LastRevision(job.Revision()))
			return
		}
		time.Sleep(7 * time.Second)
	}
}

func TestTimelineInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../docs/testing.md")
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		failed := &failedTest{TB: t}
		b := natskvtest.Bucket(failed, jetstream.KeyValueConfig{Bucket: "jobs", LimitMarkerTTL: time.Second})
		require.NoError(t, errOf(b.PutString(t.Context(), "job.1", `{"to":"ann"}`)))
		go workOnJob(t.Context(), b, "w1")
		time.Sleep(time.Second)
		workOnJob(t.Context(), b, "w2")
		for _, cleanup := range slices.Backward(failed.cleanups) {
			cleanup()
		}
		text := strings.ReplaceAll(string(page), "\r\n", "\n")
		require.True(t, strings.Contains(text, "\n```text\n"+failed.log.String()+"```\n"), failed.log.String())
	})
}

func TestDiffShowsWhatACallHasChanged(t *testing.T) {
	ctx, b := t.Context(), kvtest.NewBucket(t, kv.Config{})
	put(t, b, "color", "red")

	before, _ := kvtest.Dump(ctx, b)
	_, _ = b.PutString(ctx, "color", "blue")
	after, _ := kvtest.Dump(ctx, b)
	require.Equal(t, "-1 color=red\n+2 color=blue\n", kvtest.Diff(before, after))
}

func TestRecorderListsCalls(t *testing.T) {
	ctx, b := t.Context(), natskvtest.Bucket(t, jetstream.KeyValueConfig{})

	var calls faults.Recorder
	b = faults.Wrap(b, calls.Record)
	_, _ = b.Get(ctx, "color")
	_, _ = b.PutString(ctx, "color", "red")
	require.Equal(t, []string{"Get color", "Put color=red"}, calls.Calls())
}

func TestStaleGetMissesTheOwnWrite(t *testing.T) {
	ctx := t.Context()

	b := natskvtest.Bucket(t, jetstream.KeyValueConfig{})
	b = faults.Wrap(b, faults.Expect(t, faults.Nth(1, "Get price", faults.StaleGet)))
	_, _ = b.PutString(ctx, "price", "3")
	_, _ = b.PutString(ctx, "price", "4")
	e, err := b.Get(ctx, "price")
	require.NoError(t, err)
	require.Equal(t, "3", string(e.Value()))

	_, err = b.Update(ctx, "price", []byte("5"), e.Revision())
	require.ErrorIs(t, err, jetstream.ErrKeyRevisionMismatch)
}
