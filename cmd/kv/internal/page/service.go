package page

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/revkv/kv/internal/outer/share"
)

// A serviceState says whether a program shares the directory. Only such a service checks writes.
type serviceState string

const (
	noService      serviceState = ""
	serviceRunning serviceState = "running"
	serviceStopped serviceState = "stopped" // it has been running since the start of the command
)

// errServiceStopped rejects a write that the user expects the service to check.
var errServiceStopped = errors.New("nothing was written, because the program that shared the directory has just stopped")

// probeInterval is how long the state of the service is cached, and how long a probe may take.
const probeInterval = time.Second

// A serviceMonitor remembers the state of the service.
type serviceMonitor struct {
	mu     sync.Mutex // guards the fields below
	state  serviceState
	probed time.Time
}

// record notes whether the directory is shared, and returns the resulting state.
func (m *serviceMonitor) record(isShared bool) serviceState {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.probed = time.Now()
	switch {
	case isShared:
		m.state = serviceRunning
	case m.state == serviceRunning:
		m.state = serviceStopped
	}
	return m.state
}

func (m *serviceMonitor) cached() (state serviceState, isFresh bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state, time.Since(m.probed) < probeInterval
}

// probeService returns the state of the service. It avoids the lock of the directory, which a
// service needs to start.
func (s *Source) probeService(ctx context.Context) serviceState {
	state, isFresh := s.service.cached()
	if isFresh || !s.IsDirectory || s.ReadOnly != nil {
		return state
	}
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()
	conn, err := share.Dial(ctx, s.Name)
	switch {
	case err == nil:
		_ = conn.Close() // nothing was sent
		return s.service.record(true)
	case errors.Is(err, share.ErrNotShared) && ctx.Err() == nil:
		return s.service.record(false)
	}
	return s.service.record(state == serviceRunning) // a slow service has not stopped
}
