package explore_test

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/explore"
)

var withStaleGets = explore.Options{Bucket: jetstream.KeyValueConfig{Replicas: 3}, StaleGets: true, Limit: time.Hour}

// countToTwo increments a counter twice, with Update or with Put.
func countToTwo(isConditional bool) func(*explore.T) {
	return func(t *explore.T) {
		ctx, b := t.Context(), t.Client("ann")
		for range 2 { // so that a replica that lacks one write has the key
			_, err := t.Bucket().PutString(ctx, "n", "0")
			require.NoError(t, err)
		}
		for done := 0; done < 2; {
			old, err := b.Get(ctx, "n")
			require.NoError(t, err)
			n, _ := strconv.Atoi(string(old.Value()))
			if isConditional {
				_, err = b.Update(ctx, "n", []byte(strconv.Itoa(n+1)), old.Revision())
			} else {
				_, err = b.PutString(ctx, "n", strconv.Itoa(n+1))
			}
			if !errors.Is(err, jetstream.ErrKeyRevisionMismatch) {
				require.NoError(t, err)
				done++
			}
		}
		e, err := t.Bucket().Get(ctx, "n")
		require.NoError(t, err)
		if string(e.Value()) != "2" {
			t.Errorf("the count is %s", e.Value())
		}
	}
}

func TestStaleGetsAreTriedOnlyOnRequest(t *testing.T) {
	explore.Explore(t, explore.Options{Limit: time.Hour}, countToTwo(false))
	explore.Explore(t, withStaleGets, countToTwo(true))
	require.Contains(t, explore.Story(t, withStaleGets, countToTwo(false)), `
   0.002s  ann puts n=1: revision 3
   0.003s  ann gets n: 0, revision 2
   0.003s    but the answer is from a replica that lacks the last write
   0.004s  ann puts n=1: revision 4
FAILED: the count is 1
To repeat only this run, set Only: "get stale: ann Get n #2"`)
}

func TestStaleGetIsTriedAfterEachWrite(t *testing.T) {
	story := explore.Story(t, withStaleGets, func(t *explore.T) {
		ctx, b := t.Context(), t.Client("ann")
		_, _ = b.Get(ctx, "session") // has the same result as the next Get
		_, _ = t.Bucket().PutString(ctx, "session", "ann")
		_ = t.Bucket().Delete(ctx, "session")
		if _, err := b.Get(ctx, "session"); err == nil {
			t.Error("the session is back")
		}
	})
	require.Contains(t, story, `"get stale: ann Get session #2"`)
}

func TestStaleCreateIsRejectedAfterADelete(t *testing.T) {
	story := explore.Story(t, withStaleGets, func(t *explore.T) {
		_ = t.Bucket().Delete(t.Context(), "lock")
		_, err := t.Client("ann").Create(t.Context(), "lock", []byte("ann"))
		require.NoError(t, err)
	})
	require.Contains(t, story, "ann creates lock=ann: rejected, the key exists\n   0.001s    but the answer is from a replica")
}
