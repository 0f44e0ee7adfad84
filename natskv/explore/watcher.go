package explore

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/adapter"
	"github.com/revkv/kv/natskv/internal/label"
	"github.com/revkv/kv/natskv/internal/natsgo"
)

// A resumingBucket has watchers that act like those of the NATS client when the bucket is deleted.
// Those of natskv.New close at once, which would warn a program that gets no warning in production.
type resumingBucket struct{ jetstream.KeyValue }

// Adapter lets package faults find the database.
func (b resumingBucket) Adapter() *adapter.Bucket { return b.KeyValue.(*adapter.Bucket) }

// heartbeatSilence is the longest that the client takes to notice that its consumer is gone.
const heartbeatSilence = 20 * time.Second

// A resumingWatcher outlives its bucket. After heartbeatSilence it stops if the bucket is missing,
// and otherwise resumes after its last revision. So it misses the first writes of a recreated
// bucket.
type resumingWatcher struct {
	label.Of[jetstream.KeyWatcher]
	jetstream.KeyWatcher // of the first bucket

	bucket   jetstream.KeyValue
	patterns []string
	options  natsgo.WatchOptions
	cancel   context.CancelFunc
	out      chan jetstream.KeyValueEntry

	// Only run uses these fields.
	last     uint64 // the revision of the last entry, even if that was an ignored marker
	caughtUp bool
}

// WatchFiltered is the only way in which package faults starts a watcher.
func (b resumingBucket) WatchFiltered(ctx context.Context, patterns []string, opts ...jetstream.WatchOpt) (jetstream.KeyWatcher, error) {
	o, err := natsgo.ReadWatch(opts)
	if err != nil {
		return b.KeyValue.WatchFiltered(ctx, patterns, opts...) // returns the public form of the error
	}
	w := &resumingWatcher{bucket: b.KeyValue, options: o, caughtUp: o.UpdatesOnly}
	for _, pattern := range patterns {
		w.patterns = append(w.patterns, strings.Clone(pattern))
	}
	ctx, w.cancel = context.WithCancel(ctx)
	first, err := w.open(ctx)
	if err != nil {
		w.cancel()
		return nil, err
	}
	w.KeyWatcher = first
	w.out = make(chan jetstream.KeyValueEntry, cap(first.Updates()))
	unregister := adapter.DatabaseOf(b.Adapter()).BeforeClose(w.cancel)
	go func() {
		defer close(w.out)
		defer unregister()
		defer w.cancel()
		w.run(ctx)
	}()
	return w, nil
}

func (w *resumingWatcher) Updates() <-chan jetstream.KeyValueEntry { return w.out }

func (w *resumingWatcher) Stop() error {
	defer w.cancel() // last, or Stop would report a watcher that has stopped before
	return w.KeyWatcher.Stop()
}

// open watches the current bucket, with its markers.
func (w *resumingWatcher) open(ctx context.Context) (jetstream.KeyWatcher, error) {
	opts := []jetstream.WatchOpt{jetstream.ResumeFromRevision(w.options.Resume)}
	if w.options.IncludeHistory {
		opts = append(opts, jetstream.IncludeHistory())
	}
	if w.options.UpdatesOnly {
		opts = append(opts, jetstream.UpdatesOnly())
	}
	if w.options.MetaOnly {
		opts = append(opts, jetstream.MetaOnly())
	}
	return w.bucket.WatchFiltered(ctx, slices.Clone(w.patterns), opts...)
}

func (w *resumingWatcher) run(ctx context.Context) {
	for current := w.KeyWatcher; ; {
		for e := range current.Updates() {
			if !w.advance(e) {
				continue
			}
			select {
			case w.out <- e:
			case <-ctx.Done():
				return
			}
		}
		select {
		case <-time.After(heartbeatSilence):
		case <-ctx.Done():
			return
		}
		w.options.Resume = w.last + 1
		next, err := w.open(ctx)
		if err != nil {
			return
		}
		current = next
	}
}

// advance notes an entry, or nil for the end of the initial entries, and reports whether to
// deliver it.
func (w *resumingWatcher) advance(e jetstream.KeyValueEntry) bool {
	if e == nil {
		isFirst := !w.caughtUp
		w.caughtUp = true
		return isFirst
	}
	w.last = e.Revision()
	return !w.options.IgnoreDeletes || e.Operation() == jetstream.KeyValuePut
}
