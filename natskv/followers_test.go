package natskv_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/kvjson"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var followerRuns = flag.Int("follower.runs", testsize.Pick(3, 10), "random runs of TestFollowersAreExact")

// Every follower converges on the bucket's state: a watcher, a copy in the program, a reader in
// another process, a browser that reconnects, a durable consumer, and a replica. In between, keys
// are removed without a message, the process stops in every way, and an older copy of the directory
// is restored. A copy that is updated during a write has the state before or after that write.
//
// Package natstest runs the same followers under continuous writes and over slow networks.
func TestFollowersAreExact(t *testing.T) {
	runs := uint64(*followerRuns)
	if testing.Short() {
		runs = min(runs, 3)
	}
	for i := range runs {
		seed := *seed + i
		synctest.Test(t, func(t *testing.T) {
			f := &followed{T: t, Rand: rand.New(rand.NewPCG(seed, 7)), delivered: map[string]bool{}, replica: kv.New()}
			defer func() {
				if t.Failed() {
					t.Logf("seed %d:\n%s", seed, strings.Join(f.steps, "\n"))
				}
			}()
			f.run()
		})
	}
}

// A power cut can take back an Erase, which has no revision. A reader notices that even if it reads
// the directory between the next writer's first disk calls.
func TestReaderNoticesALostErase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		var disk atomic.Pointer[crashfs.FS]
		disk.Store(crashfs.New())
		db, err := kv.Open("db", kv.FileSystem(disk.Load()), kv.SyncNever())
		require.NoError(t, err)
		defer db.Close()
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
		require.NoError(t, err)
		revision, err := b.PutString(ctx, "erased", "1")
		require.NoError(t, err)
		require.NoError(t, db.Sync(ctx))
		_, err = b.Erase(ctx, "erased", revision)
		require.NoError(t, err)

		other, err := kv.OpenReadOnly("db", kv.FileSystem(sharedDisk{disk.Load(), &disk}), kv.Live())
		require.NoError(t, err)
		defer other.Close()
		live, err := other.Bucket(ctx, "B")
		require.NoError(t, err)
		var reader copied
		reader.open(live)
		require.NoError(t, reader.update(ctx))
		require.Empty(t, reader.values)

		cut := disk.Load().Strict()
		disk.Store(cut)
		cut.Before(func(call crashfs.Call) {
			if call.Kind == crashfs.SyncDir {
				time.Sleep(2 * time.Second) // the reader polls
			}
		})
		next, err := kv.Open("db", kv.FileSystem(cut))
		require.NoError(t, err)
		cut.Before(nil)
		defer next.Close()
		require.NoError(t, reader.update(ctx))
		require.Equal(t, map[string]string{"erased": "1"}, reader.values)
	})
}

// followed is a bucket in a directory with its followers.
type followed struct {
	*testing.T
	*rand.Rand
	disk  atomic.Pointer[crashfs.FS]
	db    *kv.DB
	b     *kv.Bucket
	steps []string

	watcher   watcher
	copy      copied // in the process that writes
	reader    copied // in another process, which outlives it
	browser   browser
	replica   *kv.DB          // holds the copy of a replica on another machine
	delivered map[string]bool // revisions that the consumer has got, with their values
}

func (f *followed) run() {
	f.open(crashfs.New())
	other, err := kv.OpenReadOnly("db", kv.FileSystem(sharedDisk{f.disk.Load(), &f.disk}), kv.Live())
	require.NoError(f, err)
	b, err := other.Bucket(f.Context(), "B")
	require.NoError(f, err)
	f.reader.open(b)
	older, delivered := f.disk.Load().Strict(), map[string]bool{}
	for n := range 80 {
		key := fmt.Sprint("p.", f.IntN(5))
		step := f.IntN(20)
		f.steps = append(f.steps, fmt.Sprint(step, " ", key))
		switch step {
		case 11:
			time.Sleep(time.Duration(f.IntN(5000)) * time.Millisecond)
		case 12:
			require.NoError(f, f.db.Close())
			f.open(f.disk.Load())
		case 13: // the process is killed
			f.crash(f.disk.Load().Everything())
		case 14: // a power cut that leaves the least
			f.crash(f.disk.Load().Strict())
		case 15: // or some of the rest too
			f.crash(f.disk.Load().Mix(f.Rand))
		case 16:
			if f.IntN(3) == 0 {
				require.NoError(f, f.db.Close())
				restored := older.Strict()
				older = f.disk.Load().Strict()
				f.delivered, delivered = delivered, f.delivered // the consumer is that of the copy
				f.crash(restored)
			}
		case 17, 18, 19:
			f.follow()
		default:
			f.write(step, key, n)
		}
	}
	f.follow()
	require.NoError(f, errors.Join(f.db.Close(), other.Close()))
}

// write makes the nth change. Sometimes the copies are updated at the same time.
func (f *followed) write(step int, key string, n int) {
	var opts []kv.PutOption
	if step%3 == 0 {
		opts = append(opts, kv.KeyTTL(time.Duration(1+f.IntN(9))*time.Second))
	}
	before := f.state()
	var busy []*copied
	if f.IntN(4) == 0 {
		busy = []*copied{&f.copy, &f.reader}
	}
	var updates sync.WaitGroup
	for _, c := range busy {
		updates.Go(func() { assert.NoError(f, c.update(f.Context())) })
	}
	var err error
	switch step {
	case 6, 7:
		_, err = f.b.Delete(f.Context(), key)
	case 8:
		_, err = f.b.Purge(f.Context(), key)
	case 9:
		err = f.b.PurgeDeletes(f.Context(), 0)
	case 10:
		_, err = f.b.Erase(f.Context(), key, uint64(n))
	default:
		_, err = f.b.PutString(f.Context(), key, fmt.Sprint(n), opts...)
	}
	updates.Wait()
	require.NoError(f, err)
	for _, c := range busy {
		if after := f.state(); !maps.Equal(c.values, before) && !maps.Equal(c.values, after) {
			f.Fatalf("a copy has %v, the bucket had %v and then %v; in another process: %v", c.values, before, after, c == &f.reader)
		}
	}
}

// crash continues with an image of the disk.
func (f *followed) crash(image *crashfs.FS) {
	_ = f.db.Close() // it writes to the old disk, if it is open
	f.disk.Store(image)
	time.Sleep(time.Second) // a machine takes longer to start
	f.open(image)
}

func (f *followed) open(disk *crashfs.FS) {
	var err error
	f.disk.Store(disk)
	f.db, err = kv.Open("db", kv.FileSystem(disk), []kv.OpenOption{kv.SyncAlways(), kv.SyncNever(), kv.SyncEvery(time.Second)}[f.IntN(3)])
	require.NoError(f, err)
	f.b, err = f.db.EnsureBucket(f.Context(), kv.Config{Bucket: "B", History: 3})
	require.NoError(f, err)
	f.copy.open(f.b)
	if f.watcher.Watcher = nil; f.IntN(2) == 0 { // or it stays away until the next comparison
		f.watcher.resume(f.T, f.b)
	}
}

// state returns the values of the bucket.
func (f *followed) state() map[string]string { return valuesOf(f.T, f.b) }

func valuesOf(t *testing.T, b *kv.Bucket) map[string]string {
	values := map[string]string{}
	for e, err := range b.Entries(t.Context(), ">") {
		require.NoError(t, err)
		values[e.Key] = string(e.Value)
	}
	return values
}

// follow lets all followers read, and compares them with the bucket.
func (f *followed) follow() {
	replicated := f.replicate() // first, because it takes time, in which keys expire
	want := f.state()
	require.Equal(f, want, f.watcher.read(f.T, f.b), "watcher")
	require.NoError(f, f.copy.update(f.Context()))
	require.Equal(f, want, f.copy.values, "copy")
	require.NoError(f, f.reader.update(f.Context()))
	require.Equal(f, want, f.reader.values, "reader in another process")
	f.browser.read(f.T, f.b)
	require.Equal(f, want, f.browser.shown(), "browser")
	require.Equal(f, want, replicated, "replica")
	f.consume()
	for key := range want {
		history, err := f.b.History(f.Context(), key)
		require.NoError(f, err)
		for _, e := range history {
			require.True(f, f.delivered[fmt.Sprint(e.Revision, string(e.Value))], "the consumer has missed revision %d of %s", e.Revision, key)
		}
	}
}

// replicate resumes the replica, and returns its values.
func (f *followed) replicate() map[string]string {
	nc, js := connect(f.T, f.db)
	defer nc.Close()
	r, err := natskv.OpenReplica(f.Context(), f.replica, js, "B")
	require.NoError(f, err)
	defer r.Close()
	ctx, cancel := context.WithTimeout(f.Context(), time.Minute)
	defer cancel()
	require.NoError(f, r.Refresh(ctx))
	b, err := f.replica.Bucket(ctx, "B")
	require.NoError(f, err)
	return valuesOf(f.T, b)
}

// consume reads everything that a durable consumer has to deliver.
func (f *followed) consume() {
	nc, err := natskv.Connect(f.db)
	require.NoError(f, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	require.NoError(f, err)
	c, err := js.CreateOrUpdateConsumer(f.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "audit", AckPolicy: jetstream.AckNonePolicy})
	require.NoError(f, err)
	batch, err := c.FetchNoWait(1000)
	require.NoError(f, err)
	for m := range batch.Messages() {
		meta, err := m.Metadata()
		require.NoError(f, err)
		f.delivered[fmt.Sprint(meta.Sequence.Stream, string(m.Data()))] = true
	}
	require.NoError(f, batch.Error())
}

// A watcher stays connected while the database is open, and resumes in the next one.
type watcher struct {
	*kv.Watcher // nil while it is away
	position    string
	entries     map[string]kv.Entry
}

// resume connects, and starts over if it is told so.
func (w *watcher) resume(t *testing.T, b *kv.Bucket) {
	var err error
	if w.Watcher, err = b.Watch(t.Context(), ">", kv.Resume(w.position)); errors.Is(err, kv.ErrPositionLost) {
		w.position = ""
		w.Watcher, err = b.Watch(t.Context(), ">")
	}
	require.NoError(t, err)
	if w.position == "" {
		w.entries = map[string]kv.Entry{}
	}
}

// read reads all events, and returns the values that have not expired.
func (w *watcher) read(t *testing.T, b *kv.Bucket) map[string]string {
	if w.Watcher == nil {
		w.resume(t, b)
	}
	for {
		e, ok, err := w.Poll()
		require.NoError(t, err)
		if !ok {
			break
		}
		if !e.CaughtUp {
			w.entries[e.Key], w.position = e.Entry, b.Position(e.Revision)
		}
	}
	values := map[string]string{}
	for key, e := range w.entries {
		if e.Operation == kv.Put && (e.Expires.IsZero() || e.Expires.After(time.Now())) {
			values[key] = string(e.Value)
		}
	}
	return values
}

// copied is a kv.Copy with its values and its position, which outlive it.
type copied struct {
	*kv.Copy
	values   map[string]string
	position string
}

func (c *copied) open(b *kv.Bucket) {
	if c.values == nil {
		c.values = map[string]string{}
	}
	c.Copy = b.Copy(">",
		func(e kv.Entry) error { c.values[e.Key] = string(e.Value); return nil },
		func(key string) error { delete(c.values, key); return nil })
	c.Resume(c.position, maps.Keys(c.values))
}

func (c *copied) update(ctx context.Context) error {
	err := c.Update(ctx)
	c.position = c.Position()
	return err
}

// A sharedDisk is the disk as a reader sees it, whose machine keeps running: its files have what the newest image has.
type sharedDisk struct {
	vfs.FS
	now *atomic.Pointer[crashfs.FS]
}

func (d sharedDisk) List(dir string) ([]string, error) { return d.now.Load().List(dir) }

func (d sharedDisk) Open(name string) (vfs.File, error) {
	image := d.now.Load()
	file, err := image.Open(name)
	if err != nil {
		return nil, err
	}
	return &sharedFile{File: file, disk: d, image: image, name: name}, nil
}

// A sharedFile moves to each new image that has its name.
type sharedFile struct {
	vfs.File
	disk  sharedDisk
	name  string
	mu    sync.Mutex
	image *crashfs.FS
}

func (f *sharedFile) current() vfs.File {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := f.disk.now.Load(); now != f.image {
		if file, err := now.Open(f.name); err == nil {
			f.File, f.image = file, now
		}
	}
	return f.File
}

func (f *sharedFile) ReadAt(p []byte, off int64) (int, error) { return f.current().ReadAt(p, off) }
func (f *sharedFile) Size() (int64, error)                    { return f.current().Size() }

// A browser keeps what the events of package kvhttp say, as a page does.
type browser struct {
	last    string // the ID of the last event
	entries map[string]kvjson.Entry
}

// read connects, and reads until nothing more comes.
func (b *browser) read(t *testing.T, bucket *kv.Bucket) {
	ctx, disconnect := context.WithCancel(t.Context())
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
	r.Header.Set("Accept", "text/event-stream")
	if b.last != "" {
		r.Header.Set("Last-Event-ID", b.last)
	}
	w := &page{header: http.Header{}}
	var served sync.WaitGroup
	served.Go(func() { (&kvhttp.Handler{Bucket: bucket}).ServeHTTP(w, r) })
	synctest.Wait()
	disconnect()
	served.Wait()
	if b.entries == nil || b.last == "" {
		b.entries = map[string]kvjson.Entry{}
	}
	for event := range strings.SplitSeq(w.String(), "\n\n") {
		var data string
		for line := range strings.Lines(event) {
			name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
			value = strings.TrimPrefix(value, " ")
			switch {
			case name == "event" && value == "reset":
				b.entries = map[string]kvjson.Entry{}
			case name == "id":
				b.last = value
			case name == "data":
				data = value
			}
		}
		if data == "" {
			continue
		}
		var e kvjson.Entry
		require.NoError(t, json.Unmarshal([]byte(data), &e), data)
		b.entries[e.Key] = e
	}
}

// shown returns the values that have not expired.
func (b *browser) shown() map[string]string {
	shown := map[string]string{}
	for key, e := range b.entries {
		if e.Operation == kv.Put.String() && (e.Expires.IsZero() || e.Expires.After(time.Now())) {
			shown[key] = *e.Value
		}
	}
	return shown
}

// A page receives a stream.
type page struct {
	bytes.Buffer
	header http.Header
}

func (p *page) Header() http.Header { return p.header }
func (p *page) WriteHeader(int)     {}
func (p *page) Flush()              {}
