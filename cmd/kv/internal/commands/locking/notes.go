package locking

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// failureNoteInterval is the least time between two notes about failed requests.
const failureNoteInterval = time.Minute

// lockNotes is a slog.Handler that turns the log of package lease into notes on standard error.
// While the command runs it prints no log records, because standard error is the command's.
type lockNotes struct {
	key string

	mu          sync.Mutex // guards the following fields, and standard error
	waiting     bool
	held        bool // another process was found to hold the lock
	name        string
	failure     error
	failureNote time.Time
}

func (n *lockNotes) Enabled(context.Context, slog.Level) bool { return true }

func (n *lockNotes) WithAttrs([]slog.Attr) slog.Handler { return n }

func (n *lockNotes) WithGroup(string) slog.Handler { return n }

func (n *lockNotes) Handle(_ context.Context, r slog.Record) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for attr := range r.Attrs {
		switch attr.Key {
		case "holder":
			n.noteHolder(attr.Value.String())
		case "error":
			err, _ := attr.Value.Any().(error)
			n.noteFailure(err)
		}
	}
	return nil
}

func (n *lockNotes) noteHolder(name string) {
	if n.waiting && (!n.held || name != n.name) {
		printNote(fmt.Sprintf("waiting for lock %s, which is held by %s", n.key, describeHolder(name)))
	}
	n.held = true
	n.name = name
}

func (n *lockNotes) noteFailure(err error) {
	n.failure = err
	if n.waiting && time.Since(n.failureNote) >= failureNoteInterval {
		n.failureNote = time.Now()
		printNote(fmt.Sprintf("a request has failed, and is retried: %v", err))
	}
}

// setWaiting says whether log records are printed, and forgets earlier failures.
func (n *lockNotes) setWaiting(waiting bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.waiting = waiting
	n.failure = nil
}

// holder describes the last other holder of the lock, and reports whether there was one.
func (n *lockNotes) holder() (description string, held bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return describeHolder(n.name), n.held
}

// lastError returns the error of the last failed request, or nil.
func (n *lockNotes) lastError() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.failure
}

// printf prints a note.
func (n *lockNotes) printf(format string, args ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	printNote(fmt.Sprintf(format, args...))
}

func printNote(text string) { fmt.Fprintln(os.Stderr, "Note:", ui.Printable(text)) }

func describeHolder(name string) string {
	if name == "" {
		return "another process"
	}
	return ui.Cell([]byte(name))
}
