package page

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/revkv/kv/store/filestore/vfs"
)

// A bucketState is a bucket in the list of the page.
type bucketState struct {
	Name        string    `json:"name"`
	Description string    `json:"description"`
	Keys        int       `json:"keys"`
	Revisions   int       `json:"revisions"`
	Bytes       int64     `json:"bytes"`
	History     int       `json:"history"`
	Oldest      uint64    `json:"oldest"`
	Newest      uint64    `json:"newest"`
	Created     time.Time `json:"created,omitzero"`
	Updated     time.Time `json:"updated,omitzero"`
}

// A state is what the page gets whenever something has changed.
type state struct {
	Source  string        `json:"source"`
	Add     string        `json:"add"`
	Locked  string        `json:"locked,omitempty"` // why the page can only show
	Error   string        `json:"error,omitempty"`  // why the buckets may be out of date
	Buckets []bucketState `json:"buckets"`
}

// events sends the state now and after each change, as server-sent events.
func (s *Server) events(w http.ResponseWriter, r *http.Request) {
	const interval = 100 * time.Millisecond // between looks for changes
	const heartbeat = 10 * time.Second      // tells the page that the connection is alive
	w.Header().Set("Content-Type", "text/event-stream")
	now := state{Source: s.source.Name, Add: s.Add, Buckets: []bucketState{}}
	if err := s.source.locked(); errors.Is(err, vfs.ErrLocked) {
		now.Locked = "Another program has the directory open, so this page only shows it. Changes appear as they happen."
	} else if err != nil {
		now.Locked = fmt.Sprintf("This page can only show the directory: %v.", err)
	}
	var sent []byte
	var last time.Time
	for {
		began := time.Now()
		s.update(r.Context(), &now)
		if data, _ := json.Marshal(now); !bytes.Equal(data, sent) { // it has only text and numbers
			fmt.Fprintf(w, "retry: 1000\ndata: %s\n\n", data)
			sent, last = data, time.Now()
		} else if time.Since(last) > heartbeat {
			fmt.Fprint(w, "event: alive\ndata:\n\n")
			last = time.Now()
		}
		if http.NewResponseController(w).Flush() != nil {
			return // the page was closed
		}
		select {
		case <-time.After(min(interval+2*time.Since(began), 10*interval)): // a distant or busy server is asked less often
		case <-r.Context().Done():
			return
		}
	}
}

// update replaces the buckets of a state. After an error the old ones stay.
func (s *Server) update(ctx context.Context, now *state) {
	buckets, err := s.source.Buckets(ctx)
	if err != nil {
		now.Error = err.Error()
		return
	}
	now.Error, now.Buckets = "", make([]bucketState, len(buckets))
	for i, st := range buckets {
		if st.Config.History == 1 {
			s.memory.follow(ctx, s.source, &st)
		}
		now.Buckets[i] = bucketState{
			Name: st.Config.Bucket, Description: st.Config.Description, Keys: st.Keys, Revisions: st.Values, Bytes: st.Bytes,
			History: int(st.Config.History), Oldest: st.Oldest, Newest: st.Newest, Created: st.Created, Updated: st.NewestCreated,
		}
	}
}
