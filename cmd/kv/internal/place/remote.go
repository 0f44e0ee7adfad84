package place

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/subject"
)

// Remote is a bucket on a server.
type Remote struct {
	client jetstream.KeyValue
	server *Server
	stream jetstream.Stream // has the headers of revisions, and keys that the client rejects
	cfg    kv.Config
}

// Name implements [Bucket].
func (b *Remote) Name() string { return b.client.Bucket() }

// Config implements [Bucket]. The configuration is that of the moment when the bucket was opened.
func (b *Remote) Config() kv.Config { return b.cfg }

// Status implements [Bucket].
func (b *Remote) Status(ctx context.Context) (kv.Status, error) {
	st, err := b.client.Status(ctx)
	if err != nil {
		return kv.Status{}, bucketError("status", b.Name(), err)
	}
	return statusOf(st), nil
}

// Get implements [Bucket].
func (b *Remote) Get(ctx context.Context, key string) (kv.Entry, error) {
	return b.get(ctx, "get", key, 0)
}

// GetRevision implements [Bucket].
func (b *Remote) GetRevision(ctx context.Context, key string, revision uint64) (kv.Entry, error) {
	const op = "get revision"
	if revision == 0 {
		return kv.Entry{}, &kv.OptionError{Op: op, Option: "the revision", Reason: "is 0, the first revision is 1"}
	}
	return b.get(ctx, op, key, revision)
}

// subject returns the subject of a key.
func (b *Remote) subject(key string) string {
	name := b.Name()
	if mirror := b.stream.CachedInfo().Config.Mirror; mirror != nil {
		name = strings.TrimPrefix(mirror.Name, "KV_")
	}
	return "$KV." + name + "." + key
}

// get returns the value of a key with its headers, at a revision unless that is 0.
func (b *Remote) get(ctx context.Context, op, key string, revision uint64) (_ kv.Entry, err error) {
	if reason := subject.CheckForeignKey(key); reason != "" {
		return kv.Entry{}, &kv.KeyError{Op: op, Bucket: b.Name(), Key: key, Reason: reason, Err: kv.ErrInvalidKey}
	}
	var msg *jetstream.RawStreamMsg
	if revision == 0 {
		msg, err = b.stream.GetLastMsgForSubject(ctx, b.subject(key))
	} else {
		msg, err = b.stream.GetMsg(ctx, revision)
	}
	isPut := err == nil && msg.Subject == b.subject(key) && msg.Header.Get(operationHeader) == "" && msg.Header.Get("Nats-Marker-Reason") == ""
	if err == nil && !isPut {
		err = jetstream.ErrKeyNotFound
	}
	if err != nil {
		return kv.Entry{}, b.keyError(op, key, revision, err)
	}
	e := kv.Entry{Bucket: b.Name(), Key: key, Value: msg.Data, Size: len(msg.Data), Revision: msg.Sequence, Created: msg.Time.UTC(), Operation: kv.Put}
	for name, values := range msg.Header {
		if !strings.HasPrefix(name, "Nats-") { // those are for the server
			if e.Headers == nil {
				e.Headers = map[string][]string{}
			}
			e.Headers[name] = values
		}
	}
	return e, nil
}

// operationHeader says that a message is a marker.
const operationHeader = "KV-Operation"

// History implements [Bucket].
func (b *Remote) History(ctx context.Context, key string) (list []kv.Entry, err error) {
	for e, err := range b.Changes(ctx, key, false, jetstream.IncludeHistory()) {
		if err != nil {
			return nil, err
		}
		list = append(list, e)
	}
	if len(list) == 0 {
		return nil, b.keyError("history", key, 0, jetstream.ErrKeyNotFound)
	}
	_, err = each(len(list), func(i int) (bool, error) { // a watch has no headers
		e := &list[i]
		full, err := b.GetRevision(ctx, key, e.Revision)
		e.Headers, e.Delta = full.Headers, uint64(len(list)-1-i)
		if errors.Is(err, kv.ErrKeyNotFound) { // a marker, or removed in the meantime
			return false, nil
		}
		return true, err
	})
	return list, err
}

// Entries implements [Bucket]. It holds all of them in memory, to bring them in order.
func (b *Remote) Entries(ctx context.Context, pattern string, opts ...kv.ListOption) iter.Seq2[kv.Entry, error] {
	watch := []jetstream.WatchOpt{jetstream.IgnoreDeletes()}
	if len(opts) > 0 { // options cannot be compared, and there is only one
		watch = append(watch, jetstream.MetaOnly())
	}
	return b.sorted(ctx, pattern, watch...)
}

// Newest implements [Bucket].
func (b *Remote) Newest(ctx context.Context, pattern string) iter.Seq2[kv.Entry, error] {
	return b.sorted(ctx, pattern, jetstream.MetaOnly())
}

// Revisions implements [Bucket].
func (b *Remote) Revisions(ctx context.Context) iter.Seq2[kv.Entry, error] {
	return b.Changes(ctx, ">", false, jetstream.MetaOnly(), jetstream.IncludeHistory())
}

// sorted yields the newest entries of keys in ascending order of key.
func (b *Remote) sorted(ctx context.Context, pattern string, opts ...jetstream.WatchOpt) iter.Seq2[kv.Entry, error] {
	return func(yield func(kv.Entry, error) bool) {
		newest := map[string]kv.Entry{} // a key can change during the watch
		for e, err := range b.Changes(ctx, pattern, false, opts...) {
			if err != nil {
				yield(kv.Entry{}, err)
				return
			}
			newest[e.Key] = e
		}
		for _, key := range slices.Sorted(maps.Keys(newest)) {
			if !yield(newest[key], nil) {
				return
			}
		}
	}
}

// Changes yields the entries of a watch: those of its beginning, and with follow also later ones, until ctx
// ends.
func (b *Remote) Changes(ctx context.Context, pattern string, follow bool, opts ...jetstream.WatchOpt) iter.Seq2[kv.Entry, error] {
	return func(yield func(kv.Entry, error) bool) {
		matching, reason := subject.ParseForeign(pattern)
		if reason != "" {
			yield(kv.Entry{}, &kv.KeyError{Op: "watch", Bucket: b.Name(), Key: pattern, Reason: reason, Err: kv.ErrInvalidPattern})
			return
		}
		w, err := b.client.Watch(ctx, accepted(pattern), opts...)
		if err != nil {
			yield(kv.Entry{}, bucketError("watch", b.Name(), err))
			return
		}
		defer w.Stop()
		// A watcher of the client does not end with its bucket or its connection.
		check := time.NewTicker(patience)
		defer check.Stop()
		for {
			select {
			case e, open := <-w.Updates():
				switch {
				case !open:
					yield(kv.Entry{}, &kv.BucketError{Op: "watch", Bucket: b.Name(), Err: kv.ErrBucketDeleted})
					return
				case e == nil && follow, e != nil && !matching.Match(e.Key()):
				case e == nil || !yield(entryOf(e), nil):
					return
				}
			case <-check.C:
				switch _, err := b.client.Status(ctx); {
				case errors.Is(err, jetstream.ErrStreamNotFound):
					yield(kv.Entry{}, &kv.BucketError{Op: "watch", Bucket: b.Name(), Err: kv.ErrBucketDeleted})
					return
				case errors.Is(err, nats.ErrConnectionClosed):
					yield(kv.Entry{}, fmt.Errorf("the server has gone away: %w", err))
					return
				}
			case <-ctx.Done():
				yield(kv.Entry{}, ctx.Err())
				return
			}
		}
	}
}

// accepted returns a pattern with a wildcard for each token that the client rejects, although keys can have it.
func accepted(pattern string) string {
	tokens := strings.Split(pattern, ".")
	for i, token := range tokens {
		if kv.CheckPattern(token) != nil {
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}

// entryOf returns an entry of the client as one of the engine.
func entryOf(e jetstream.KeyValueEntry) kv.Entry {
	entry := kv.Entry{
		Bucket: e.Bucket(), Key: e.Key(), Value: e.Value(), Size: len(e.Value()), Revision: e.Revision(),
		Created: e.Created().UTC(), Operation: kv.Put,
	}
	switch e.Operation() {
	case jetstream.KeyValueDelete:
		entry.Operation = kv.Delete
	case jetstream.KeyValuePurge:
		entry.Operation = kv.Purge
	}
	return entry
}

// Export implements [Bucket].
func (b *Remote) Export(ctx context.Context, w io.Writer) error {
	return Past(ctx, b, func(copied *kv.Bucket) error { return copied.Export(ctx, w) })
}
