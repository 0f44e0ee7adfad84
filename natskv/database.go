package natskv

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/broker"
)

// A database is what all servers of a kv.DB share: the state that belongs to its buckets. A client finds the same
// consumers and message IDs whichever server it has connected to.
type database struct {
	db      *kv.DB
	manager *manager
	shared  shared
	servers atomic.Pointer[[]*api] // that are open

	opening    sync.Mutex  // held while a server opens or closes, and to start or stop republishing
	cancelStop func() bool // after which kv.DB.Close does not call stop

	mu      sync.Mutex // guards what follows; taken before that of a consumer
	streams map[*kv.Bucket]*stream
	alive   int                    // how many streams there were after those of deleted buckets were removed
	pushing map[string][]*consumer // by deliver subject
	orphans map[orphan]int
	staged  int // bytes in atomic batches that are not complete
}

// A stream is what clients find with a bucket, besides its entries. A new bucket with the same name has a new one.
type stream struct {
	database    *database
	bucket      *kv.Bucket
	name        string
	ids         messageIDs
	republisher atomic.Pointer[republisher]

	// These are guarded by database.mu.
	consumers map[string]*consumer
	groups    []*group
	batches   map[string]*batch
}

// databases finds the shared state. It exists as long as one of the servers.
var databases = struct {
	mu sync.Mutex
	of map[weak.Pointer[kv.DB]]weak.Pointer[database]
}{of: map[weak.Pointer[kv.DB]]weak.Pointer[database]{}}

func databaseOf(db *kv.DB) *database {
	databases.mu.Lock()
	defer databases.mu.Unlock()
	if d := databases.of[weak.Make(db)].Value(); d != nil {
		return d
	}
	maps.DeleteFunc(databases.of, func(_ weak.Pointer[kv.DB], d weak.Pointer[database]) bool { return d.Value() == nil })
	d := &database{
		db: db, manager: &manager{db: db}, shared: shared{db: db},
		streams: map[*kv.Bucket]*stream{}, pushing: map[string][]*consumer{}, orphans: map[orphan]int{},
	}
	d.servers.Store(new([]*api))
	databases.of[weak.Make(db)] = weak.Make(d)
	return d
}

// stream returns the stream of a bucket. Whenever their number has doubled, it forgets those of deleted buckets.
func (d *database) stream(b *kv.Bucket) *stream {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.streams[b] == nil {
		if len(d.streams) > 2*d.alive {
			maps.DeleteFunc(d.streams, func(b *kv.Bucket, _ *stream) bool { return isDeleted(b) })
			d.alive = len(d.streams)
		}
		s := &stream{database: d, bucket: b, name: streamPrefix + b.Name(), consumers: map[string]*consumer{}, batches: map[string]*batch{}}
		s.ids.released.L = &s.ids.mu
		d.streams[b] = s
	}
	return d.streams[b]
}

func isDeleted(b *kv.Bucket) bool {
	_, err := b.Newest(context.Background(), "any")
	return errors.Is(err, kv.ErrBucketDeleted)
}

// contents returns all streams and all their consumers.
func (d *database) contents() (streams []*stream, consumers []*consumer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.streams {
		streams, consumers = append(streams, s), slices.AppendSeq(consumers, maps.Values(s.consumers))
	}
	return streams, consumers
}

// open adds a server, unless it is closed. The first one starts the consumers that earlier ones had.
func (d *database) open(a *api) {
	d.opening.Lock()
	defer d.opening.Unlock()
	others := *d.servers.Load()
	if a.ctx.Err() != nil || slices.Contains(others, a) {
		return
	}
	d.servers.Store(new(append(slices.Clip(others), a)))
	if len(others) == 0 {
		d.cancelStop = d.db.BeforeClose(d.stop)
		d.restore()
	}
}

// close removes a server. The last one saves the consumers and ends them.
func (d *database) close(a *api) {
	d.opening.Lock()
	defer d.opening.Unlock()
	servers := *d.servers.Load()
	others := slices.DeleteFunc(slices.Clone(servers), func(other *api) bool { return other == a })
	d.servers.Store(&others)
	if len(others) == 0 && len(servers) > 0 {
		d.end()
		d.cancelStop()
	}
}

// stop is called before the kv.DB is closed.
func (d *database) stop() {
	d.opening.Lock()
	defer d.opening.Unlock()
	d.end()
}

// restore starts republishing, and the consumers that earlier servers had.
func (d *database) restore() {
	ctx := context.Background()
	names, _ := d.db.Attached(ctx, func(cfg kv.Config, has func(string) bool) bool { // a closed database has none
		return republishOf(&cfg) != nil || has(attachmentName)
	})
	for _, name := range names {
		if b, err := d.db.Bucket(ctx, name); err == nil {
			s := d.stream(b)
			s.republish(republishOf(new(b.Config())))
			for number := 0; s.restoreGroup(number); number++ {
			}
		}
	}
}

// end ends republishing and all consumers, and saves these.
func (d *database) end() {
	streams, consumers := d.contents()
	for _, c := range consumers {
		c.end()
	}
	for _, s := range streams {
		s.republish(nil)
		d.mu.Lock()
		groups := s.groups
		d.mu.Unlock()
		for _, g := range groups {
			g.flush()
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.streams)
}

// send sends a message to the subscribers of a subject, and returns how many get it. A nil server stands for all.
func (d *database) send(server *api, subject string, m *broker.Message) (n int) {
	if server != nil {
		return server.broker.SendTo(subject, m)
	}
	for _, a := range *d.servers.Load() {
		n += a.broker.SendTo(subject, m)
	}
	return n
}
