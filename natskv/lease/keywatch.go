package lease

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	// A watcher reports neither keys that expire without a marker nor a deleted bucket, and it
	// takes seconds to recover from an outage. So the key is also read periodically.
	watchedPollInterval   = 5 * time.Second
	unwatchedPollInterval = 200 * time.Millisecond

	maxWatchBackoff = time.Minute
	// stopTimeout limits the wait for the server to delete the consumer of a watcher. The server
	// also deletes an unused consumer by itself.
	stopTimeout  = time.Second
	entryBacklog = 64
)

// A keyWatch watches a key in the background, and replaces a watcher that fails. A server does not
// respond to a client that may not create consumers, so no caller depends on the watcher.
type keyWatch struct {
	// entries receives the entries of the watcher. A nil entry means that the watcher has caught
	// up or failed, and that earlier changes may have been missed.
	entries  chan jetstream.KeyValueEntry
	watching atomic.Bool
	cancel   context.CancelFunc
	done     chan struct{}
}

// watchKey starts a keyWatch for the key of c.
func watchKey(ctx context.Context, c *client, updatesOnly bool) *keyWatch {
	k := &keyWatch{entries: make(chan jetstream.KeyValueEntry, entryBacklog), done: make(chan struct{})}
	ctx, k.cancel = context.WithCancel(ctx)
	go func() {
		defer close(k.done)
		for backoff := maxRetryInterval; ; backoff = min(2*backoff, maxWatchBackoff) {
			err := k.watch(ctx, c, updatesOnly)
			if ctx.Err() != nil || errors.Is(err, errors.ErrUnsupported) {
				k.send(ctx, nil)
				return
			}
			c.warn("lease: watch failed", err)
			k.send(ctx, nil)
			if !sleepUntil(ctx, time.Now().Add(backoff)) {
				return
			}
		}
	}()
	return k
}

// watch forwards the entries of one watcher, and returns the reason why that has stopped.
func (k *keyWatch) watch(ctx context.Context, c *client, updatesOnly bool) error {
	var opts []jetstream.WatchOpt
	if updatesOnly {
		opts = append(opts, jetstream.UpdatesOnly())
	}
	// The context of Watch also stops the watcher, so it limits only the request.
	lifetime, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	request, finish := context.WithTimeout(ctx, requestTimeout)
	defer finish()
	unlink := context.AfterFunc(request, cancel)
	w, err := c.bucket.Watch(lifetime, c.key, opts...)
	if err == nil {
		defer func() { _ = w.Stop() }()
	}
	if !unlink() {
		return request.Err()
	}
	if err != nil {
		return err
	}

	k.watching.Store(true)
	defer k.watching.Store(false)
	if updatesOnly {
		k.send(ctx, nil)
	}
	for {
		select {
		case e, ok := <-w.Updates():
			if !ok {
				return errors.New("the watcher has stopped")
			}
			k.send(ctx, e)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (k *keyWatch) send(ctx context.Context, e jetstream.KeyValueEntry) {
	select {
	case k.entries <- e:
	case <-ctx.Done():
	}
}

// next returns the next entry after a revision. It returns nil if none arrives within the timeout
// or the poll interval, or if changes may have been missed. A backlog takes precedence over the
// timeout.
func (k *keyWatch) next(ctx context.Context, revision uint64, timeout time.Duration) jetstream.KeyValueEntry {
	ctx, cancel := context.WithTimeout(ctx, min(timeout, k.pollInterval()))
	defer cancel()
	for ctx.Err() == nil || len(k.entries) > 0 {
		select {
		case e := <-k.entries:
			if e == nil || e.Revision() > revision {
				return e
			}
		case <-ctx.Done():
		}
	}
	return nil
}

// pollInterval returns how long a caller may rely on the keyWatch without reading the key.
func (k *keyWatch) pollInterval() time.Duration {
	if k.watching.Load() {
		return watchedPollInterval
	}
	return unwatchedPollInterval
}

// stop stops the keyWatch. It waits for that only briefly, because the connection may be dead.
func (k *keyWatch) stop(ctx context.Context) {
	k.cancel()
	select {
	case <-k.done:
	case <-time.After(stopTimeout):
	case <-ctx.Done():
	}
}
