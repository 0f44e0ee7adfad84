package proof

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/typed"
)

// TestCallbacks runs concurrent clients that overwrite every buffer as soon as the API allows it, and
// read the bucket inside their callbacks. Each revision must hold the value and the header that were
// written for it, no failed callback may leave a value, and no read inside an Edit may be older than
// the entry that the Edit has received.
func TestCallbacks(t *testing.T) {
	for i := range *runs {
		synctest.Test(t, func(t *testing.T) { checkCallbacks(t, *seed+uint64(i)) })
	}
}

// The clients together write fewer revisions than a key retains.
const (
	scribblers     = 8
	scribblerCalls = 7
)

var scribbledKeys = []string{"a", "a", "a", "b"}

func checkCallbacks(t *testing.T, seed uint64) {
	disk := crashfs.New()
	db, err := openCompacting(disk, "db")
	require.NoError(t, err)
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b", History: kv.MaxHistory, Compression: seed%2 == 0})
	require.NoError(t, err)
	disk.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.Sync {
			time.Sleep(2 * time.Millisecond)
		}
	})
	w := &writtenValues{acknowledged: map[string]uint64{}, editBuffers: map[string][]byte{}}
	var running sync.WaitGroup
	for id := range uint64(scribblers) {
		s := &scribbler{t: t, Rand: rand.New(rand.NewPCG(seed, id)), seed: seed, id: id, b: b, written: w}
		running.Go(func() {
			for range scribblerCalls {
				s.call(t.Context())
			}
		})
	}
	running.Wait()
	disk.Before(nil)
	w.check(t, seed, b)
	require.NoError(t, db.Close())

	db, err = openCompacting(disk, "db")
	require.NoError(t, err)
	defer db.Close()
	b, err = db.Bucket(t.Context(), "b")
	require.NoError(t, err)
	w.check(t, seed, b)
}

// writtenValues are the writes of all clients. Each has a unique name, which determines its value.
type writtenValues struct {
	mu           sync.Mutex
	acknowledged map[string]uint64 // the revision of each name, or 0 if the call does not return it
	editBuffers  map[string][]byte // shared by the Edits of each key, which run one at a time
}

// valueOf returns a value that is long enough to be compressed before its commit.
func valueOf(name string) string { return strings.Repeat(fmt.Sprintf("%-8s", name), 80) }

func (w *writtenValues) acknowledge(name string, revision uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acknowledged[name] = revision
}

func (w *writtenValues) editBuffer(key string) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.editBuffers[key] == nil {
		w.editBuffers[key] = []byte(valueOf(""))
	}
	return w.editBuffers[key]
}

func (w *writtenValues) check(t *testing.T, seed uint64, b *kv.Bucket) {
	stored := map[string]uint64{}
	for _, key := range []string{"a", "b"} {
		history, err := b.History(t.Context(), key)
		if !errors.Is(err, kv.ErrKeyNotFound) {
			require.NoError(t, err)
		}
		for _, e := range history {
			name, _, _ := strings.Cut(string(e.Value), " ")
			require.Equal(t, valueOf(name), string(e.Value), "seed %d, revision %d", seed, e.Revision)
			if e.Headers != nil {
				require.Equal(t, []string{name}, e.Headers["Name"], "seed %d, revision %d", seed, e.Revision)
			}
			require.NotContains(t, stored, name, "seed %d: stored twice", seed)
			stored[name] = e.Revision
			if revision, ok := w.acknowledged[name]; ok && revision == 0 {
				stored[name] = 0
			}
		}
	}
	require.Equal(t, w.acknowledged, stored, "seed %d", seed)
}

// A scribbler is one client.
type scribbler struct {
	*rand.Rand
	t        *testing.T
	seed, id uint64
	b        *kv.Bucket
	written  *writtenValues
	names    int
}

func (s *scribbler) newName() string {
	s.names++
	return fmt.Sprint(s.id, ".", s.names)
}

func scribble(buffer []byte) {
	for i := range buffer {
		buffer[i] = '#'
	}
}

// options returns no option, or a header whose map is overwritten at once.
func (s *scribbler) options(name string) []kv.PutOption {
	if s.IntN(4) > 0 {
		return nil
	}
	headers := map[string][]string{"Name": {name}}
	option := kv.Headers(headers)
	headers["Name"][0] = "#"
	return []kv.PutOption{option}
}

var errCallback = errors.New("the callback has failed")

// call makes one random call, and records it if it succeeds.
func (s *scribbler) call(ctx context.Context) {
	key, name := scribbledKeys[s.IntN(len(scribbledKeys))], s.newName()
	calls := []func(ctx context.Context, key, name string) (uint64, error){
		s.edit, s.edit, s.edit, s.edit, s.typedEdit, s.transact, s.apply, s.submit, s.load,
	}
	revision, err := calls[s.IntN(len(calls))](ctx, key, name)
	if err != errCallback && assert.NoError(s.t, err, "seed %d", s.seed) {
		s.written.acknowledge(name, revision)
	}
}

func (s *scribbler) edit(ctx context.Context, key, name string) (uint64, error) {
	buffer, fails := s.written.editBuffer(key), s.IntN(6) == 0
	return s.b.Edit(ctx, key, func(old kv.Entry) ([]byte, error) {
		s.readWithin(ctx, old)
		scribble(old.Value)
		copy(buffer, valueOf(name))
		if fails {
			return buffer, errCallback
		}
		return buffer, nil
	}, s.options(name)...)
}

func (s *scribbler) typedEdit(ctx context.Context, key, name string) (uint64, error) {
	buffer := s.written.editBuffer(key)
	values := typed.With(s.b, typed.Codec[string]{
		Encode: func(name string) ([]byte, error) { return append(buffer[:0], valueOf(name)...), nil },
		Decode: func(data []byte) (string, error) { return string(data), nil },
	})
	return values.Edit(ctx, key, func(old typed.Entry[string]) (string, error) {
		s.readWithin(ctx, old.Entry)
		return name, nil
	})
}

func (s *scribbler) transact(ctx context.Context, key, name string) (uint64, error) {
	return s.b.Transact(ctx, func(tx *kv.Tx) error {
		buffer := []byte(valueOf(name))
		defer scribble(buffer)
		return tx.Edit(key, func(old kv.Entry) ([]byte, error) {
			s.readWithin(ctx, old)
			scribble(old.Value)
			return buffer, nil
		}, s.options(name)...)
	})
}

func (s *scribbler) apply(ctx context.Context, key, name string) (uint64, error) {
	buffer := []byte(valueOf(name))
	defer scribble(buffer)
	revisions, err := s.b.Apply(ctx, kv.PutOp("other", buffer), kv.PutOp(key, buffer, s.options(name)...))
	if err != nil {
		return 0, err
	}
	return revisions[1], nil
}

func (s *scribbler) submit(ctx context.Context, key, name string) (revision uint64, err error) {
	buffer, done := []byte(valueOf(name)), make(chan struct{})
	s.b.Submit(ctx, kv.PutOp(key, buffer, s.options(name)...), func(r uint64, e error) {
		scribble(buffer)
		revision, err = r, e
		close(done)
	})
	<-done
	return revision, err
}

func (s *scribbler) load(ctx context.Context, key, name string) (uint64, error) {
	_, err := s.b.Load(ctx, func(yield func(string, []byte) bool) {
		buffer := []byte(valueOf(name))
		yield(key, buffer)
		scribble(buffer)
	})
	return 0, err
}

// readWithin sometimes reads the bucket inside a callback that has received an entry.
func (s *scribbler) readWithin(ctx context.Context, received kv.Entry) {
	if received.Revision == 0 || s.IntN(4) > 0 {
		return
	}
	reads := []func(context.Context, kv.Entry) (newest uint64, err error){
		func(ctx context.Context, e kv.Entry) (uint64, error) {
			e, err := s.b.Get(ctx, e.Key)
			return e.Revision, err
		},
		func(ctx context.Context, e kv.Entry) (uint64, error) {
			e, err := s.b.GetRevision(ctx, e.Key, e.Revision)
			return e.Revision, err
		},
		func(ctx context.Context, e kv.Entry) (uint64, error) {
			status, err := s.b.Status(ctx)
			return status.Newest, err
		},
		func(ctx context.Context, e kv.Entry) (uint64, error) {
			for e, err := range s.b.Entries(ctx, e.Key) {
				return e.Revision, err
			}
			return 0, nil
		},
	}
	i := s.IntN(len(reads))
	newest, err := reads[i](ctx, received)
	assert.NoError(s.t, err, "seed %d, read %d", s.seed, i)
	assert.GreaterOrEqual(s.t, newest, received.Revision, "seed %d, read %d", s.seed, i)
}
