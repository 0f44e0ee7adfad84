package proof

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/typed"
)

const (
	cacheWriters = 3
	cacheTick    = time.Millisecond // between the writes of a writer
	cacheKeys    = 1000             // far more than fit
	cacheBytes   = 2000             // for at least 150 revisions

	// cacheTurnover is less than the time from the write of a revision to its eviction.
	cacheTurnover = 40 * cacheTick
)

// A cache is an evicting bucket with continuous writers. Its values are JSON numbers.
type cache struct {
	*kv.Bucket
	stop func() // waits for the writers
}

func startCache(t *testing.T, db *kv.DB) cache {
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "cache", History: 2, MaxBytes: cacheBytes, Evict: true})
	require.NoError(t, err)
	running, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for id := range uint64(cacheWriters) {
		rng := rand.New(rand.NewPCG(*seed, id))
		writers.Go(func() {
			for running.Err() == nil {
				key := fmt.Sprint("key.", rng.IntN(cacheKeys))
				op := kv.PutOp(key, fmt.Append(nil, rng.IntN(1e6)))
				if rng.IntN(10) == 0 {
					op = kv.DeleteOp(key)
				}
				_, err := b.Write(t.Context(), op)
				assert.NoError(t, err)
				time.Sleep(cacheTick)
			}
		})
	}
	stop := func() {
		cancel()
		writers.Wait()
	}
	return cache{Bucket: b, stop: stop}
}

// A view is the values of a bucket by key, as a follower has built them.
type view map[string]string

func (v view) set(e kv.Entry) error {
	if e.Operation != kv.Put {
		return v.remove(e.Key)
	}
	v[e.Key] = string(e.Value)
	return nil
}

func (v view) remove(key string) error {
	delete(v, key)
	return nil
}

func viewOf(t *testing.T, b *kv.Bucket) view {
	v := view{}
	for e, err := range b.Entries(t.Context(), ">") {
		require.NoError(t, err)
		v[e.Key] = string(e.Value)
	}
	return v
}

// cacheFollowers maintain a view until their context is cancelled. Those that can observe a resync
// return an error for it.
var cacheFollowers = map[string]func(ctx context.Context, b *kv.Bucket, v view) error{
	"Watch":          watching(),
	"IncludeHistory": watching(kv.IncludeHistory()),
	"EveryRevision":  watching(kv.EveryRevision(1e6)),
	"slow Watch":     watchSlowly,
	"Copy":           keepCopy,
	"resumed Copy":   resumeCopies,
	"Resume":         resumeWatchers,
	"typed.Watcher":  watchTyped,
	"typed.Map":      readTypedMap,
	"kvhttp":         readEvents,
}

// Under continuous evicting writes, every kind of follower ends with the state of the bucket.
func TestFollowersOfEvictingBucket(t *testing.T) {
	places := map[string]func(t *testing.T) (writer, reader *kv.DB){
		"memory": func(*testing.T) (writer, reader *kv.DB) {
			db := kv.New()
			return db, db
		},
		"files": func(t *testing.T) (writer, reader *kv.DB) {
			db := onDisk(t, crashfs.New()).DB()
			return db, db
		},
		"live": func(t *testing.T) (writer, reader *kv.DB) {
			disk := crashfs.New()
			return onDisk(t, disk).DB(), openLive(t, disk, "db")
		},
	}
	for name, open := range places {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				writer, reader := open(t)
				followCache(t, writer, reader)
			})
		})
	}
}

func followCache(t *testing.T, writer, reader *kv.DB) {
	c := startCache(t, writer)
	defer c.stop()
	time.Sleep(2 * cacheTurnover)
	b, err := reader.Bucket(t.Context(), c.Name())
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	views := map[string]view{}
	for name, follow := range cacheFollowers {
		v := view{}
		views[name] = v
		running.Go(func() { assert.ErrorIs(t, follow(ctx, b, v), context.Canceled, name) })
	}
	time.Sleep(testsize.Pick[time.Duration](3, 10) * cacheTurnover)
	c.stop()
	time.Sleep(2 * cacheTurnover) // for the followers that poll
	cancel()
	running.Wait()

	want := viewOf(t, c.Bucket)
	require.Less(t, len(want), cacheKeys/4, "the bucket has evicted")
	for name, v := range views {
		assert.Equal(t, want, v, name)
	}
	current, err := reader.Bucket(t.Context(), c.Name())
	require.NoError(t, err)
	require.True(t, current == b, "the reader has resynced")
}

func watching(opts ...kv.WatchOption) func(context.Context, *kv.Bucket, view) error {
	return func(ctx context.Context, b *kv.Bucket, v view) error {
		w, err := b.Watch(ctx, ">", opts...)
		if err != nil {
			return err
		}
		defer w.Stop()
		for {
			e, err := w.Next(ctx)
			if err != nil {
				return err
			}
			if !e.CaughtUp {
				_ = v.set(e.Entry) // never fails
			}
		}
	}
}

// drain applies the pending events of a watcher, and advances a position to the last of them.
func drain(w *kv.Watcher, v view, position *uint64) error {
	for {
		e, ok, err := w.Poll()
		if !ok {
			return err
		}
		if !e.CaughtUp {
			_ = v.set(e.Entry) // never fails
			*position = e.Revision
		}
	}
}

// every calls f at an interval, until it fails or ctx is done.
func every(ctx context.Context, interval time.Duration, f func() error) error {
	for {
		if err := f(); err != nil {
			return err
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// watchSlowly reads so rarely that revisions are evicted before it reaches them.
func watchSlowly(ctx context.Context, b *kv.Bucket, v view) error {
	w, err := b.Watch(ctx, ">")
	if err != nil {
		return err
	}
	defer w.Stop()
	return every(ctx, 2*cacheTurnover-cacheTick, func() error { return drain(w, v, new(uint64)) })
}

// resumeWatchers starts a new watcher at each tick. It does not follow in between, so its position
// may be lost, but it must never miss an eviction without that error.
func resumeWatchers(ctx context.Context, b *kv.Bucket, v view) error {
	var position uint64
	return every(ctx, cacheTick, func() error {
		w, err := b.Watch(ctx, ">", kv.Resume(b.Position(position)))
		if errors.Is(err, kv.ErrPositionLost) {
			clear(v)
			w, err = b.Watch(ctx, ">")
		}
		if err != nil {
			return err
		}
		defer w.Stop()
		return drain(w, v, &position)
	})
}

// keepCopy fails if its Copy resyncs, during which the Copy has no position.
func keepCopy(ctx context.Context, b *kv.Bucket, v view) error {
	var c *kv.Copy
	isFilled := false
	c = b.Copy(">", func(e kv.Entry) error {
		if isFilled && c.Position() == "" {
			return errors.New("the copy has resynced")
		}
		return v.set(e)
	}, v.remove)
	if err := c.Update(ctx); err != nil {
		return err
	}
	isFilled = true
	return c.Keep(ctx)
}

func resumeCopies(ctx context.Context, b *kv.Bucket, v view) error {
	position := ""
	return every(ctx, cacheTurnover/4, func() error {
		c := b.Copy(">", v.set, v.remove)
		c.Resume(position, maps.Keys(v))
		err := c.Update(ctx)
		position = c.Position()
		return err
	})
}

func watchTyped(ctx context.Context, b *kv.Bucket, v view) error {
	w, err := typed.New[int](b).Watch(ctx, ">")
	if err != nil {
		return err
	}
	defer w.Stop()
	for {
		e, err := w.Next(ctx)
		switch {
		case err != nil:
			return err
		case e.CaughtUp:
		case e.Operation == kv.Put:
			v[e.Key] = fmt.Sprint(e.Value)
		default:
			delete(v, e.Key)
		}
	}
}

func readTypedMap(ctx context.Context, b *kv.Bucket, v view) error {
	m := typed.New[int](b).Map(">")
	return every(ctx, cacheTurnover/4, func() error {
		all, err := m.All(ctx)
		if err != nil {
			return err
		}
		clear(v)
		for key, value := range all {
			v[key] = fmt.Sprint(value)
		}
		return nil
	})
}

// A streamRecorder is a response whose body goes to a pipe.
type streamRecorder struct {
	*httptest.ResponseRecorder
	body io.Writer
}

func (r streamRecorder) Write(p []byte) (int, error) { return r.body.Write(p) }

// readEvents follows the server-sent events of one request.
func readEvents(ctx context.Context, b *kv.Bucket, v view) error {
	request := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
	request.Header.Set("Accept", "text/event-stream")
	body, pipe := io.Pipe()
	defer body.Close()
	go func() {
		defer pipe.Close()
		(&kvhttp.Handler{Bucket: b}).ServeHTTP(streamRecorder{httptest.NewRecorder(), pipe}, request)
	}()
	for lines := bufio.NewScanner(body); lines.Scan(); {
		data, isEntry := strings.CutPrefix(lines.Text(), "data: ")
		if !isEntry {
			continue
		}
		var e struct{ Key, Operation, Value string }
		if err := json.Unmarshal([]byte(data), &e); err != nil {
			return err
		}
		if e.Operation == kv.Put.String() {
			v[e.Key] = e.Value
		} else {
			delete(v, e.Key)
		}
	}
	return ctx.Err()
}
