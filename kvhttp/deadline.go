package kvhttp

import (
	"net/http"
	"sync"
	"time"
)

const (
	// writeTimeout is how long a client may take to read a batch of events. It replaces the
	// WriteTimeout of the server, which limits the whole response.
	writeTimeout = time.Minute

	// extendInterval is how often a busy stream moves its deadline (BenchmarkStreams).
	extendInterval = time.Second

	// shutdownTimeout is how long a client may take to read the end of its stream at a shutdown.
	shutdownTimeout = time.Second
)

// A writeDeadline limits the writes of an event stream, if the ResponseWriter supports deadlines.
// Nothing else interrupts a write to a client that has stopped reading.
type writeDeadline struct {
	mu         sync.Mutex
	controller *http.ResponseController // nil once the deadline is final
	extended   time.Time                // only extend uses it, without mu
}

// extend allows for writing a batch, and for the wait until the next one.
func (d *writeDeadline) extend() {
	if time.Since(d.extended) < extendInterval {
		return
	}
	d.extended = time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.set(extendInterval + heartbeatInterval + writeTimeout)
}

// shorten sets the final deadline at a shutdown. It also applies to a write in progress.
func (d *writeDeadline) shorten() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.set(shutdownTimeout)
	d.controller = nil
}

// release precedes the return of the handler, after which the controller must not be used.
func (d *writeDeadline) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.controller = nil
}

func (d *writeDeadline) set(timeout time.Duration) {
	if d.controller != nil {
		_ = d.controller.SetWriteDeadline(time.Now().Add(timeout))
	}
}
