package timeline

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/store"
)

const (
	maxLines = 100 // of a log
	maxValue = 100 // bytes that a line shows of a value
)

// A Kind says what has happened to a key.
type Kind uint8

const (
	Written     Kind = iota
	LimitMarker      // was written because the key has expired
	Expired
	Evicted
	Erased

	// The remaining kinds change nothing.

	Conflict // Revision is the newest of the key, and Wanted is that of the condition
	noted
)

// An Event is a line of a timeline, without its time and value.
type Event struct {
	Kind        Kind
	Op          store.Operation // of Written and Conflict
	Bucket, Key string
	Revision    uint64
	Wanted      uint64
	AfterMarker uint64        // the revision of the marker that a written value follows, or 0
	TTL         time.Duration // of a written value, or 0

	text, cause string // of a note
	size        int
	value       [maxValue]byte
}

// A line is an event and its repetitions.
type line struct {
	Event
	first, last time.Duration
	count       int
}

// A timeline is safe for concurrent use.
type timeline struct {
	bucket   string // empty if it covers all
	start    time.Time
	users    int      // calls of Start whose tests are running
	loggedBy sync.Map // the keys are the names of tests
	listener atomic.Pointer[func(Event)]

	mu      sync.Mutex // guards the following fields, and is taken last
	lines   []line     // at most twice maxLines
	omitted int        // lines before those
	past    past
}

// Add adds an event with the start of a value, which it copies.
func Add[V string | []byte](h Holder, e Event, value V) {
	e.size = len(value)
	copy(e.value[:], value)
	for _, t := range all(h.slot()) {
		if t.bucket == "" || t.bucket == e.Bucket {
			t.add(&e)
		}
	}
}

// Note adds the line "text key=value: cause". All parts but the text can be empty or nil.
func Note(h Holder, bucket, text, key string, value []byte, cause error) {
	if !Covers(h, bucket) {
		return
	}
	e := Event{Kind: noted, Bucket: bucket, Key: key, text: text}
	if cause != nil {
		e.cause = fmt.Sprint(cause) // unlike Error, it cannot panic for a bare error such as &net.OpError{}
	}
	Add(h, e, value)
}

func (t *timeline) add(e *Event) {
	if e.Kind >= Conflict { // the key is that of a caller, and not of the index
		e.Key = strings.Clone(e.Key)
	}
	if listener := t.listener.Load(); listener != nil {
		(*listener)(*e)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Since(t.start)
	if l := t.repeated(e); l != nil {
		l.count++
		l.last = now
		return
	}
	if e.AfterMarker != 0 {
		t.dropFirstAttempt(e)
	}
	if len(t.lines) == 2*maxLines {
		t.lines = slices.Delete(t.lines, 0, maxLines)
		t.omitted += maxLines
	}
	t.lines = append(t.lines, line{Event: *e, first: now, last: now, count: 1})
}

// recent returns the lines that a log shows.
func (t *timeline) recent() []line { return t.lines[max(0, len(t.lines)-maxLines):] }

// repeated returns the line of an equal event if nothing has changed since, or nil. Without that,
// the rejections of a polling program would displace the writes.
func (t *timeline) repeated(e *Event) *line {
	if e.Kind < Conflict {
		return nil
	}
	lines := t.recent()
	for i := len(lines) - 1; i >= 0 && lines[i].Kind >= Conflict; i-- {
		if lines[i].Event == *e {
			return &lines[i]
		}
	}
	return nil
}

// dropFirstAttempt removes the rejection that precedes a successful Create of a deleted key. nats.go
// first expects the key to have no revision, and then that of its marker.
func (t *timeline) dropFirstAttempt(written *Event) {
	attempt := Event{
		Kind: Conflict, Op: store.Put, Bucket: written.Bucket, Key: written.Key, Revision: written.AfterMarker,
		size: written.size, value: written.value,
	}
	for i := len(t.lines) - 1; i >= 0; i-- {
		l := &t.lines[i]
		if l.Revision != attempt.Revision || l.Event != attempt {
			continue
		}
		l.count--
		if l.count == 0 {
			t.lines = slices.Delete(t.lines, i, i+1)
		}
		return
	}
}
