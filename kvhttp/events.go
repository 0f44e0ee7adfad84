package kvhttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/revkv/kv"
)

// heartbeat is how often a quiet stream has a comment, so that proxies keep it, and a client that is gone
// is noticed.
const heartbeat = 30 * time.Second

// patience is how long a client may take to read what is written. It replaces the WriteTimeout of the server, which is for
// answers that end.
const patience = time.Minute

// events sends the entries and each change as server-sent events.
func (h *Handler) events(w http.ResponseWriter, r *http.Request) error {
	prefix, last := kv.Prefix(r.FormValue("prefix")), r.Header.Get("Last-Event-ID")
	watch, err := h.Bucket.Watch(r.Context(), ">", prefix, kv.Resume(last))
	reset := errors.Is(err, kv.ErrPositionLost)
	if reset {
		watch, err = h.Bucket.Watch(r.Context(), ">", prefix)
	}
	if err != nil {
		return err
	}
	defer watch.Stop()
	defer context.AfterFunc(h.shutdown(r), watch.Stop)()

	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	if r.Method == http.MethodHead {
		return nil
	}
	stream := http.NewResponseController(w)
	if reset {
		fmt.Fprint(w, "event: reset\nid:\ndata:\n\n") // it forgets the last ID, also if no entry follows
	}
	for {
		_ = stream.SetWriteDeadline(time.Now().Add(heartbeat + patience)) // some writers have none
		if watch.Remaining() == 0 {
			if err := stream.Flush(); err != nil {
				return nil // the client is gone
			}
		}
		event, err := next(r.Context(), watch)
		switch {
		case r.Context().Err() != nil:
			return nil
		case errors.Is(err, context.DeadlineExceeded):
			fmt.Fprint(w, ":\n\n")
		case errors.Is(err, kv.ErrWatcherStopped):
			return nil // the server shuts down
		case err != nil:
			panic(http.ErrAbortHandler) // the client connects again, and gets the reason
		case event.CaughtUp:
			fmt.Fprint(w, "event: ready\ndata:\n\n")
		default:
			fmt.Fprintf(w, "id: %s\ndata: %s\n\n", h.Bucket.Position(event.Revision), entryJSON(event.Entry))
		}
	}
}

// shutdown returns a context that ends when the server of a request shuts down, which would wait for the stream.
func (h *Handler) shutdown(r *http.Request) context.Context {
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return context.Background()
	}
	running, cancel := context.WithCancel(context.Background())
	if earlier, ok := h.running.LoadOrStore(server, running); ok {
		cancel()
		return earlier.(context.Context)
	}
	server.RegisterOnShutdown(cancel)
	return running
}

// next waits for the next event, or until it is time for a heartbeat.
func next(ctx context.Context, w *kv.Watcher) (kv.Event, error) {
	ctx, cancel := context.WithTimeout(ctx, heartbeat)
	defer cancel()
	return w.Next(ctx)
}
