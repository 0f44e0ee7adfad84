package page

import (
	"context"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// A memory has seen values of buckets that keep only one revision of a key, which is the default. So the page
// also shows there from what a value has changed, and can take it back. Nothing is written to disk, and a purge
// removes the key here too.
type memory struct {
	mu      sync.Mutex // held while values are read
	buckets map[string]*seen
}

type seen struct {
	created time.Time // tells buckets of the same name apart
	newest  uint64    // all revisions up to here were looked at
	keys    map[string][]kv.Entry
	size    int
}

// seenSize is how many bytes of values a memory has of each bucket.
const seenSize = 16 << 20

// follow reads the values that are new in a bucket. If that fails, the bucket is forgotten, and the page has the
// same error when it shows it.
func (m *memory) follow(ctx context.Context, src *Source, st *kv.Status) {
	const seenKeys = 1000 // how many are read when a bucket is first shown
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.buckets[st.Config.Bucket]
	if s == nil || !s.created.Equal(st.Created) || s.newest > st.Newest || s.size > seenSize {
		s = &seen{created: st.Created, keys: map[string][]kv.Entry{}}
		if st.Keys > seenKeys || st.Bytes > seenSize/2 {
			s.newest = st.Newest
		}
		m.buckets[st.Config.Bucket] = s
	}
	expensive := st.Bytes > seenSize/2 && src.NeedsCopy(st.Config.Bucket)
	if s.newest < st.Newest && (expensive || s.read(ctx, src, st.Config.Bucket) != nil) {
		s.keys, s.size = map[string][]kv.Entry{}, 0 // some may have been purged
	}
	s.newest = st.Newest
}

// read adds the revisions after the newest one.
func (s *seen) read(ctx context.Context, src *Source, bucket string) error {
	b, err := src.Engine(ctx, bucket)
	if err != nil {
		return err
	}
	for e, err := range (backend.Local{Bucket: b}).Watch(ctx, backend.Watch{Pattern: ">", From: s.newest + 1}) {
		if err != nil || s.size > seenSize {
			return err
		}
		if e.Operation != kv.Put || e.Size > summarySize {
			e.Value = nil
		}
		s.add(e)
	}
	return nil
}

// see remembers a value that the page shows.
func (m *memory) see(bucket string, e kv.Entry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.buckets[bucket]; s != nil {
		s.add(e)
	}
}

// add remembers a revision, unless a newer one of its key is known.
func (s *seen) add(e kv.Entry) {
	const limit = 20 // revisions of a key
	list := s.keys[e.Key]
	if len(list) > 0 && list[len(list)-1].Revision >= e.Revision {
		return
	}
	if e.Operation == kv.Purge {
		list = nil
	}
	if len(list) == limit {
		list = list[1:]
	}
	s.keys[e.Key] = append(list, e)
	s.size += len(e.Key) + len(e.Value) + 200
}

// revisions returns the revisions of a key that were seen, in ascending order.
func (m *memory) revisions(bucket, key string) []kv.Entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.buckets[bucket]; s != nil {
		return s.keys[key]
	}
	return nil
}
