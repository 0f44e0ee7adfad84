package server

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// messageIDs holds the IDs of a bucket's messages within the duplicate window, so that a client can
// retry a write without its being applied twice.
type messageIDs struct {
	mu        sync.Mutex
	released  sync.Cond
	revisions map[string]uint64 // by ID; 0 while the ID is claimed; nil before load
	written   []writtenMessage  // oldest first
}

type writtenMessage struct {
	id       string
	revision uint64
	at       time.Time
}

// claim returns the index of the first message whose ID a recent message has, and the revision of
// the recent one. If there is none, it claims the IDs and returns 0; the caller writes the messages
// and calls release. Only messages with a claimed ID wait for that.
func (ids *messageIDs) claim(ctx context.Context, b *kv.Bucket, messages ...*message.Message) (index int, duplicateOf uint64, err error) {
	cfg := b.Config()
	windowStart := time.Now().Add(-streamcfg.SettingsOf(&cfg).DuplicateWindow(cfg.TTL))
	ids.mu.Lock()
	defer ids.mu.Unlock()
	for slices.ContainsFunc(messages, ids.isClaimed) {
		ids.released.Wait()
	}
	if ids.revisions == nil {
		if err := ids.load(ctx, b, windowStart); err != nil {
			return 0, 0, err
		}
	}
	ids.expire(windowStart)
	for i, m := range messages {
		if revision := ids.revisions[m.Get(message.IDHeader)]; revision > 0 {
			return i, revision, nil
		}
	}
	for _, m := range messages {
		if id := m.Get(message.IDHeader); id != "" {
			ids.revisions[id] = 0
		}
	}
	return 0, 0, nil
}

func (ids *messageIDs) isClaimed(m *message.Message) bool {
	revision, ok := ids.revisions[m.Get(message.IDHeader)]
	return ok && revision == 0
}

// release releases the claimed IDs of messages. They were written with consecutive revisions up to
// last, or not at all if last is 0.
func (ids *messageIDs) release(last uint64, messages ...*message.Message) {
	ids.mu.Lock()
	defer ids.mu.Unlock()
	for i, m := range messages {
		id := m.Get(message.IDHeader)
		delete(ids.revisions, id)
		if last > 0 {
			ids.add(id, last-uint64(len(messages)-1-i), time.Now())
		}
	}
	ids.released.Broadcast()
}

// load reads the IDs that earlier servers have written from the headers of the entries.
func (ids *messageIDs) load(ctx context.Context, b *kv.Bucket, windowStart time.Time) error {
	before, err := message.RevisionAt(ctx, b, windowStart)
	if err != nil {
		return err
	}
	ids.revisions = map[string]uint64{}
	s := message.Scan(ctx, b, nil, kv.ResumeFromRevision(before+1), kv.MetaOnly())
	for e := range s.Entries {
		ids.add(broker.Headers(e.Headers).Get(message.IDHeader), e.Revision, e.Created)
	}
	if s.Err != nil {
		ids.revisions = nil
		ids.written = nil
	}
	return s.Err
}

func (ids *messageIDs) add(id string, revision uint64, at time.Time) {
	if id == "" {
		return
	}
	id = strings.Clone(id) // it is part of a string with all headers of the message
	ids.revisions[id] = revision
	ids.written = append(ids.written, writtenMessage{id: id, revision: revision, at: at})
}

// expire forgets the IDs that were written before the duplicate window.
func (ids *messageIDs) expire(windowStart time.Time) {
	for len(ids.written) > 0 && !ids.written[0].at.After(windowStart) {
		oldest := ids.written[0]
		if ids.revisions[oldest.id] == oldest.revision {
			delete(ids.revisions, oldest.id)
		}
		ids.written = ids.written[1:]
	}
}
