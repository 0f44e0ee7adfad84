package place

import (
	"cmp"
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
	opened jetstream.KeyValueStatus
}

// Name implements [Bucket].
func (b *Remote) Name() string { return b.client.Bucket() }

// Config implements [Bucket]. The configuration is that of the moment when the bucket was opened.
func (b *Remote) Config() kv.Config { return statusOf(b.opened).Config }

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

// get returns the value of a key, at a revision unless that is 0.
func (b *Remote) get(ctx context.Context, op, key string, revision uint64) (kv.Entry, error) {
	e, err := b.message(ctx, op, key, revision)
	if err == nil && e.Operation != kv.Put {
		return kv.Entry{}, b.keyError(op, key, revision, jetstream.ErrKeyNotFound)
	}
	return e, err
}

// History implements [Bucket]. It asks for one revision after the other, because a watch has no headers.
func (b *Remote) History(ctx context.Context, key string) (list []kv.Entry, _ error) {
	for from := uint64(1); len(list) < int(b.opened.History()); {
		e, err := b.message(ctx, "history", key, from, jetstream.WithGetMsgSubject(b.subject(key)))
		if errors.Is(err, kv.ErrKeyNotFound) && len(list) > 0 {
			break
		}
		if err != nil {
			return nil, err
		}
		list, from = append(list, e), e.Revision+1
	}
	for i := range list {
		list[i].Delta = uint64(len(list) - 1 - i)
	}
	return list, nil
}

// operationHeader says that a message is a marker, and reasonHeader that the server has written one.
const operationHeader, reasonHeader = "KV-Operation", "Nats-Marker-Reason"

// message returns a revision of a key with its headers, or for 0 the newest one.
func (b *Remote) message(ctx context.Context, op, key string, revision uint64, opts ...jetstream.GetMsgOpt) (_ kv.Entry, err error) {
	if reason := subject.CheckForeignKey(key); reason != "" {
		return kv.Entry{}, &kv.KeyError{Op: op, Bucket: b.Name(), Key: key, Reason: reason, Err: kv.ErrInvalidKey}
	}
	var msg *jetstream.RawStreamMsg
	if revision == 0 {
		msg, err = b.stream.GetLastMsgForSubject(ctx, b.subject(key))
	} else if msg, err = b.stream.GetMsg(ctx, revision, opts...); err == nil && msg.Subject != b.subject(key) {
		err = jetstream.ErrKeyNotFound
	}
	if err != nil {
		return kv.Entry{}, b.keyError(op, key, revision, err)
	}
	e := kv.Entry{Bucket: b.Name(), Key: key, Value: msg.Data, Size: len(msg.Data), Revision: msg.Sequence, Created: msg.Time.UTC()}
	switch cmp.Or(msg.Header.Get(operationHeader), msg.Header.Get(reasonHeader)) {
	case "":
		e.Operation = kv.Put
	case "DEL", "Remove":
		e.Operation = kv.Delete
	default:
		e.Operation = kv.Purge
	}
	maps.DeleteFunc(msg.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, "Nats-") || name == operationHeader })
	if len(msg.Header) > 0 { // the others were for the server
		e.Headers = msg.Header
	}
	return e, nil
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
