package watch_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A watcher that begins during writes gets the newest revision of each key, then every later one
// once, although the bucket keeps no history. That holds for slow and fast readers.
func TestWatchersMissNothing(t *testing.T) {
	const writers, writes, readers, keys = 2, 1500, 20, 100
	inBubbles(t, func(t *testing.T, db *kv.DB) {
		b := newBucket(t, db, jetstream.KeyValueConfig{})
		var all sync.WaitGroup
		for i := range writers {
			all.Go(func() {
				for j := range writes {
					_, err := b.Put(t.Context(), fmt.Sprint("k", (i+j*7)%keys), nil)
					assert.NoError(t, err)
				}
			})
		}
		for i := range readers {
			all.Go(func() {
				for last := uint64(0); last < writers*writes && !t.Failed(); {
					w, err := b.WatchAll(t.Context())
					if !assert.NoError(t, err) {
						return
					}
					for last = 0; ; {
						e := <-w.Updates()
						if e == nil {
							break
						}
						assert.Greater(t, e.Revision(), last)
						last = e.Revision()
					}
					if i == 0 {
						time.Sleep(time.Nanosecond) // until all is written
					}
					for range i * 10 {
						if last == writers*writes || !assert.Equal(t, last+1, (<-w.Updates()).Revision()) {
							break
						}
						last++
					}
					assert.NoError(t, w.Stop())
				}
			})
		}
		all.Wait()
	})
}

// A watcher that is not read does not hold up others with the same pattern. It gets the same entries
// later.
func TestSlowWatcher(t *testing.T) {
	inBubbles(t, func(t *testing.T, db *kv.DB) {
		b := newBucket(t, db, jetstream.KeyValueConfig{})
		var watchers [3]jetstream.KeyWatcher
		for i := range watchers {
			var err error
			watchers[i], err = b.WatchAll(t.Context(), jetstream.UpdatesOnly())
			require.NoError(t, err)
		}
		for i := range uint64(2000) {
			play(t, b, "k")
			require.Equal(t, i+1, (<-watchers[0].Updates()).Revision())
		}
		for _, w := range watchers[1:] {
			for i := range uint64(2000) {
				require.Equal(t, i+1, (<-w.Updates()).Revision())
			}
		}
		play(t, b, "k")
		for _, w := range watchers {
			require.Equal(t, "k2001", drain(w))
			require.NoError(t, w.Stop())
		}
	})
}

// The value of an entry belongs to the reader of a watcher.
func TestWatchersShareNoValue(t *testing.T) {
	inBubbles(t, func(t *testing.T, db *kv.DB) {
		b := newBucket(t, db, jetstream.KeyValueConfig{})
		var watchers [3]jetstream.KeyWatcher
		for i := range watchers {
			var err error
			watchers[i], err = b.WatchAll(t.Context(), jetstream.UpdatesOnly())
			require.NoError(t, err)
		}
		play(t, b, "k")
		for _, w := range watchers {
			e := <-w.Updates()
			require.Equal(t, "v", string(e.Value()))
			e.Value()[0] = 'x'
			require.Equal(t, "x", string(e.Value()))
		}
	})
}

// The status of a bucket counts watchers like the consumers of a stream on a server.
func TestStatusCountsWatchers(t *testing.T) {
	inBubbles(t, func(t *testing.T, db *kv.DB) {
		b := newBucket(t, db, jetstream.KeyValueConfig{})
		count := func() int {
			st, err := b.Status(t.Context())
			require.NoError(t, err)
			return st.(*jetstream.KeyValueBucketStatus).StreamInfo().State.Consumers
		}
		ctx, cancel := context.WithCancel(t.Context())
		for i, pattern := range []string{">", ">", "a", ">", "a"} {
			require.Equal(t, i, count())
			_, err := b.Watch(ctx, pattern)
			require.NoError(t, err)
		}
		require.Equal(t, 5, count())
		cancel()
		synctest.Wait()
		require.Zero(t, count())
	})
}

// A watcher that waits for a later revision does not keep earlier ones from others.
func TestWatcherOfLaterRevisions(t *testing.T) {
	inBubbles(t, func(t *testing.T, db *kv.DB) {
		b := newBucket(t, db, jetstream.KeyValueConfig{})
		later, err := b.WatchAll(t.Context(), jetstream.ResumeFromRevision(3))
		require.NoError(t, err)
		w, err := b.WatchAll(t.Context())
		require.NoError(t, err)
		play(t, b, "a b c d")
		require.Equal(t, "nil c3 d4", drain(later))
		require.Equal(t, "nil a1 b2 c3 d4", drain(w))
		require.NoError(t, later.Stop())
		require.NoError(t, w.Stop())
	})
}

// Watchers in and outside of a bubble can follow the same bucket.
func TestWatchersInAndOutsideOfBubble(t *testing.T) {
	db := kv.New()
	b := newBucket(t, db, jetstream.KeyValueConfig{})
	outside, err := b.WatchAll(t.Context())
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		w, err := b.WatchAll(t.Context())
		require.NoError(t, err)
		play(t, b, "a")
		require.Equal(t, "nil a1", drain(w))
		require.NoError(t, w.Stop())
	})
	require.Nil(t, <-outside.Updates())
	require.Equal(t, "a", (<-outside.Updates()).Key())
	require.NoError(t, outside.Stop())
}
