// Package natsplace runs the specification of package kvtest on any jetstream.KeyValueManager, such
// as a NATS server. It implements [kvtest.Place], the system under test.
//
//	func TestBuckets(t *testing.T) {
//		nc, err := nats.Connect(nats.DefaultURL)
//		...
//		js, err := jetstream.New(nc)
//		...
//		kvtest.RunInRealTime(t, func(t testing.TB) kvtest.Place { return natsplace.New(t, js) })
//	}
package natsplace

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv"
)

// A Place executes operations through the NATS client. Its answer to an operation that the client
// lacks is "unsupported". The option evict is a setting of the bucket's stream, so it needs a
// manager that is also a jetstream.StreamManager.
type Place struct {
	Storage jetstream.StorageType // of new buckets

	manager  jetstream.KeyValueManager
	realTime bool   // outside a testing/synctest bubble, so possibly on a shared server
	prefix   string // of its bucket names, in real time
	mu       sync.Mutex
	created  map[string]bool // names of the buckets that it has created
	watchers map[string]*watcher
}

var _ kvtest.Skipper = (*Place)(nil)

// New returns a Place with its own buckets, so that several tests can share a server. The buckets
// are deleted when the test finishes.
func New(t testing.TB, manager jetstream.KeyValueManager) *Place {
	p := &Place{manager: manager, realTime: !kvtest.Settle(), created: map[string]bool{}, watchers: map[string]*watcher{}}
	if p.realTime {
		p.prefix = rand.Text()[:8] + "-"
	}
	t.Cleanup(p.clear)
	return p
}

// Skip implements [kvtest.Skipper].
func (p *Place) Skip(s kvtest.Script) bool { return p.realTime && s.NotInNATS }

func (p *Place) clear() {
	for _, w := range p.watchers {
		_ = w.Stop() // the connection may be closed
	}
	for name := range p.created {
		_ = p.manager.DeleteKeyValue(context.Background(), name) // it may be deleted
	}
}

// timeout limits a call, and the wait for an expected event.
const timeout = 10 * time.Second

// supportedOptions lists the options of each operation. In addition, every operation can name a
// bucket.
var supportedOptions = map[string]string{
	"create-bucket":           "history ttl marker-ttl max-value max-bytes evict",
	"update-bucket":           "history ttl marker-ttl max-value max-bytes evict",
	"create-or-update-bucket": "history ttl marker-ttl max-value max-bytes evict",

	"create": "ttl",
	"delete": "last",
	"purge":  "ttl last",
	"watch":  "include-history updates-only ignore-deletes meta-only resume",
}

// Do implements [kvtest.Place]. In a testing/synctest bubble it then waits until all goroutines are
// idle. Otherwise a write could return before watchers receive it, and deleting the bucket next
// would discard their entries.
func (p *Place) Do(op kvtest.Op) string {
	defer kvtest.Settle()
	if !op.OnlyOptions(append(strings.Fields(supportedOptions[op.Do]), "in")...) {
		return kvtest.Unsupported
	}
	const maxName = 252
	if p.realTime && len(p.name(op)) > maxName {
		return kvtest.Unsupported // because of the prefix
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if op.Evict {
		return p.configureStream(ctx, op)
	}
	switch op.Do {
	case "create-bucket":
		return p.createdAnswer(p.manager.CreateKeyValue(ctx, p.config(op)))
	case "update-bucket":
		_, err := p.manager.UpdateKeyValue(ctx, p.config(op))
		return kvtest.DoneAnswer(natskv.Cause(err))
	case "create-or-update-bucket":
		return p.createdAnswer(p.manager.CreateOrUpdateKeyValue(ctx, p.config(op)))
	case "delete-bucket":
		return kvtest.DoneAnswer(natskv.Cause(p.manager.DeleteKeyValue(ctx, p.name(op))))
	case "buckets":
		names, err := p.buckets(ctx)
		return kvtest.ListAnswer(names, natskv.Cause(err))
	case "sleep":
		return p.sleep(op.For)
	case "read":
		return p.read(ctx, op.Watcher)
	case "stop":
		return p.stop(op.Watcher)
	}
	b, err := p.manager.KeyValue(ctx, p.name(op))
	if err != nil {
		return kvtest.ErrorAnswer(natskv.Cause(err))
	}
	if op.Do == "watch" {
		return p.watch(ctx, b, op)
	}
	return inBucket(ctx, b, op)
}

func (p *Place) createdAnswer(b jetstream.KeyValue, err error) string {
	if err == nil {
		p.noteCreated(b.Bucket())
	}
	return kvtest.DoneAnswer(natskv.Cause(err))
}

func (p *Place) noteCreated(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.created[name] = true
}

func (p *Place) name(op kvtest.Op) string { return p.prefix + op.Config().Bucket }

func (p *Place) config(op kvtest.Op) jetstream.KeyValueConfig {
	c := jetstream.KeyValueConfig{Storage: p.Storage}
	natskv.SetClientConfig(&c, op.Config())
	c.Bucket = p.name(op)
	return c
}

func (p *Place) buckets(ctx context.Context) (names []string, err error) {
	lister := p.manager.KeyValueStoreNames(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	for name := range lister.Name() {
		if p.created[name] {
			names = append(names, strings.TrimPrefix(name, p.prefix))
		}
	}
	slices.Sort(names)
	return names, lister.Error()
}

// sleep lets time pass. In real time the duration is limited, and extended because a server checks
// for expired entries only four times per second.
func (p *Place) sleep(d time.Duration) string {
	const (
		limit       = 5 * time.Second
		expiryDelay = 500 * time.Millisecond
	)
	if p.realTime {
		if d > limit {
			return kvtest.Unsupported
		}
		d += expiryDelay
	}
	time.Sleep(d)
	kvtest.Settle()
	return "ok"
}

// inBucket executes an operation on a bucket.
func inBucket(ctx context.Context, b jetstream.KeyValue, op kvtest.Op) string {
	switch op.Do {
	case "put":
		return revisionAnswer(b.Put(ctx, op.Key, []byte(op.Value)))
	case "create":
		return revisionAnswer(b.Create(ctx, op.Key, []byte(op.Value), jetstream.KeyTTL(op.TTL)))
	case "update":
		return revisionAnswer(b.Update(ctx, op.Key, []byte(op.Value), op.Revision))
	case "delete":
		return kvtest.DoneAnswer(natskv.Cause(b.Delete(ctx, op.Key, jetstream.LastRevision(op.Last))))
	case "purge":
		return kvtest.DoneAnswer(natskv.Cause(b.Purge(ctx, op.Key, jetstream.LastRevision(op.Last), jetstream.PurgeTTL(op.TTL))))
	case "purge-deletes":
		return kvtest.DoneAnswer(natskv.Cause(b.PurgeDeletes(ctx, jetstream.DeleteMarkersOlderThan(op.Age))))
	case "get":
		e, err := b.Get(ctx, op.Key)
		return entriesAnswer([]jetstream.KeyValueEntry{e}, err)
	case "get-revision":
		if op.Revision == 0 { // nats.go would return the newest revision
			return kvtest.Unsupported
		}
		e, err := b.GetRevision(ctx, op.Key, op.Revision)
		return entriesAnswer([]jetstream.KeyValueEntry{e}, err)
	case "history":
		return entriesAnswer(b.History(ctx, op.Key))
	case "dump":
		return entriesAnswer(initial(ctx, b, nil, jetstream.IncludeHistory()))
	case "keys":
		return keys(ctx, b, op)
	case "status":
		return status(ctx, b)
	}
	return kvtest.Unsupported
}

func revisionAnswer(revision uint64, err error) string {
	return kvtest.RevisionAnswer(revision, natskv.Cause(err))
}

func entriesAnswer(entries []jetstream.KeyValueEntry, err error) string {
	if err != nil {
		return kvtest.ErrorAnswer(natskv.Cause(err))
	}
	lines := make([]string, len(entries))
	for i, e := range entries {
		lines[i] = line(e)
	}
	return kvtest.ListAnswer(lines, nil)
}

// line formats an entry as a line of an answer. A nil entry means that a watcher has caught up.
func line(e jetstream.KeyValueEntry) string {
	if e == nil {
		return kvtest.CaughtUp
	}
	operation := kv.Put
	switch e.Operation() {
	case jetstream.KeyValueDelete:
		operation = kv.Delete
	case jetstream.KeyValuePurge:
		operation = kv.Purge
	}
	return kvtest.EntryLine(kv.Entry{Key: e.Key(), Value: e.Value(), Revision: e.Revision(), Operation: operation})
}

func keys(ctx context.Context, b jetstream.KeyValue, op kvtest.Op) string {
	if op.Patterns == nil {
		keys, err := b.Keys(ctx)
		if errors.Is(err, jetstream.ErrNoKeysFound) {
			err = nil
		}
		return kvtest.ListAnswer(keys, natskv.Cause(err))
	}
	lister, err := b.ListKeysFiltered(ctx, slices.Clone(op.Patterns)...) // nats.go modifies the slice
	if err != nil {
		return kvtest.ErrorAnswer(translatePattern(err))
	}
	var keys []string
	for key := range lister.Keys() {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return kvtest.ListAnswer(keys, ctx.Err())
}

func status(ctx context.Context, b jetstream.KeyValue) string {
	st, err := b.Status(ctx)
	if err != nil {
		return kvtest.ErrorAnswer(natskv.Cause(err))
	}
	status := kv.Status{Values: int(st.Values())}
	natskv.SetEngineConfig(&status.Config, st.Config())
	if detailed, ok := st.(*jetstream.KeyValueBucketStatus); ok {
		status.Config.Evict = detailed.StreamInfo().Config.Discard == jetstream.DiscardOld
	}
	return kvtest.StatusAnswer(status, nil)
}

// translatePattern is natskv.Cause for calls with patterns. nats.go reports an invalid pattern as
// an invalid key.
func translatePattern(err error) error {
	if errors.Is(err, jetstream.ErrInvalidKey) {
		return kv.ErrInvalidPattern
	}
	return natskv.Cause(err)
}
