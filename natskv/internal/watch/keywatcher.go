package watch

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/label"
	"github.com/revkv/kv/natskv/internal/serve/message"
)

// channelSize is how many entries a watcher's channel holds, as in the client.
const channelSize = 256

// A keyWatcher is a jetstream.KeyWatcher. It starts with its own Watch, and joins the feed of its
// patterns when it has nothing left to read.
type keyWatcher struct {
	label.Of[jetstream.KeyWatcher]
	jetstream.KeyWatcher // nil; it supplies the methods that a later nats.go adds

	*Watch                                  // has no Engine while the watcher is in a feed
	checkBucket func(context.Context) error // returns why the bucket is unavailable, or nil
	caller      context.Context
	ctx         context.Context // cancelled by caller, Stop, or the end of the bucket
	cancel      context.CancelFunc
	stopCalled  atomic.Bool
	out         chan jetstream.KeyValueEntry
	event       kv.Event // reused, because it escapes to the heap

	feed *feed // nil until the watcher joins one; guarded by feeds.mu
	next *node // nil outside of a feed, or after lagging; guarded by feed.mu
}

// NewKeyWatcher delivers a started watch to a channel until ctx is done. The context of w must
// outlive ctx, because other watchers may come to share w.
//
// It fills the channel with initial entries before it returns, so later writes cannot supersede
// them, as on an idle server. Only if there are more does it start a goroutine.
func NewKeyWatcher(ctx context.Context, w *Watch, checkBucket func(context.Context) error) jetstream.KeyWatcher {
	k := &keyWatcher{Watch: w, checkBucket: checkBucket, caller: ctx, out: make(chan jetstream.KeyValueEntry, channelSize)}
	k.ctx, k.cancel = context.WithCancel(ctx)
	context.AfterFunc(k.ctx, k.leave)
	for len(k.out) < cap(k.out) {
		e, ok := k.read()
		if !ok {
			return k
		}
		k.out <- e
	}
	go k.run()
	return k
}

func (k *keyWatcher) Updates() <-chan jetstream.KeyValueEntry { return k.out }

// Stop stops the watcher. The entries in the channel can still be read.
func (k *keyWatcher) Stop() error {
	wasStopped := k.stopCalled.Swap(true) || k.caller.Err() != nil
	k.cancel()
	k.leave()
	switch {
	case errors.Is(k.checkBucket(context.Background()), kv.ErrClosed):
		return nats.ErrConnectionClosed
	case wasStopped:
		return nats.ErrBadSubscription
	}
	return nil
}

// run sends entries until the feed takes over or the watcher stops.
func (k *keyWatcher) run() {
	for {
		e, ok := k.read()
		if !ok || !k.send(e) {
			return
		}
	}
}

// send blocks until the channel has space for e. It returns false if the watcher stops first.
func (k *keyWatcher) send(e jetstream.KeyValueEntry) bool {
	for {
		var engineDone <-chan struct{} // nil in a feed, which cancels ctx instead
		if k.Engine != nil {
			engineDone = k.Engine.Done()
		}
		select {
		case k.out <- e:
			return true
		case <-k.ctx.Done():
			k.close()
			return false
		case <-engineDone:
			if k.Check() != nil {
				k.close()
				return false
			}
		}
	}
}

// read returns the next entry, or nil to signal that the watcher has caught up. ok is false if the
// feed has taken over, or the watcher has stopped.
func (k *keyWatcher) read() (e jetstream.KeyValueEntry, ok bool) {
	for k.ctx.Err() == nil {
		if k.Engine == nil {
			e, live := k.feed.read(k)
			if live {
				return nil, false
			}
			if e != nil {
				return e, true
			}
			k.leave() // it has lagged, and continues with its own watch
			if k.resumeAfterLag(kv.ErrWatcherLagged) != nil {
				k.cancel()
			}
			continue
		}
		found, err := k.Poll(&k.event)
		if !found && err == nil {
			found, err = k.join()
		}
		switch {
		case err != nil:
			k.cancel()
		case !found:
			return nil, false
		case k.event.CaughtUp:
			return nil, true
		default:
			return message.Delivered(k.source, &k.event.Entry), true
		}
	}
	k.close()
	return nil, false
}

// close stops a watcher that is not live, and closes its channel.
func (k *keyWatcher) close() {
	k.cancel()
	k.End()
	close(k.out)
}
