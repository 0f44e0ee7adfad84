package page

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/place"
)

// copyLife is how long the copy of a bucket stays after its last use.
const copyLife = 5 * time.Minute

// A remote is a Source on a NATS server. It has a copy of each bucket that is read.
type remote struct {
	server *place.Server
	name   string

	mu     sync.Mutex // guards copies and their fields
	copies map[string]*usedCopy
}

type usedCopy struct {
	*place.Copy
	waiting int       // calls of Bucket
	used    time.Time // when the last one returned
}

// OpenServer returns the buckets of a server. Its name is for people.
func OpenServer(server *place.Server, name string) Source {
	return &remote{server: server, name: name, copies: map[string]*usedCopy{}}
}

func (s *remote) Name() string                          { return s.name }
func (s *remote) Locked() error                         { return nil }
func (s *remote) Write(f func(place.Place) error) error { return f(s.server) }
func (s *remote) Close() error                          { return errors.Join(s.keepCopies(nil), s.server.Close()) }

func (s *remote) Buckets(ctx context.Context) ([]kv.Status, error) {
	all, err := s.server.Buckets(ctx)
	if err != nil {
		return nil, err
	}
	return all, s.keepCopies(all)
}

// keepCopies closes the copies of other buckets than these, and those that are not used any more.
func (s *remote) keepCopies(buckets []kv.Status) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, c := range s.copies {
		exists := slices.ContainsFunc(buckets, func(st kv.Status) bool { return st.Config.Bucket == name })
		if !exists || c.waiting == 0 && time.Since(c.used) > copyLife {
			err = errors.Join(err, c.Close())
			delete(s.copies, name)
		}
	}
	return err
}

func (s *remote) IsCheap(st *kv.Status) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return st.Bytes <= seenSize/2 || s.copies[st.Config.Bucket] != nil
}

func (s *remote) Bucket(ctx context.Context, name string) (*kv.Bucket, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.copies[name]
	if c == nil {
		copied, err := s.server.Copy(ctx, name)
		if err != nil {
			return nil, err
		}
		c = &usedCopy{Copy: copied}
		s.copies[name] = c
	}
	c.waiting++
	s.mu.Unlock()
	b, err := c.Bucket(ctx)
	s.mu.Lock()
	c.waiting, c.used = c.waiting-1, time.Now()
	return b, err
}
