package wal

import (
	"sync"
	"sync/atomic"
)

// A gate lets Close wait for the calls and the background work in progress. Passing it takes no
// lock.
type gate struct {
	closed  atomic.Bool
	running atomic.Int64

	mu   sync.Mutex
	idle sync.Cond // signals that nothing runs any more, once the gate is closed
}

func newGate() *gate {
	g := new(gate)
	g.idle.L = &g.mu
	return g
}

// enter reports whether the gate is open. If so, the caller calls leave.
func (g *gate) enter() bool {
	if g.isClosed() { // rejected callers must not keep wait from returning
		return false
	}
	g.running.Add(1)
	if g.isClosed() {
		g.leave()
		return false
	}
	return true
}

func (g *gate) leave() {
	if running := g.running.Add(-1); running > 0 || !g.isClosed() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.idle.Broadcast()
}

// start runs work in the background if the gate is open, and reports whether it is.
func (g *gate) start(work func()) bool {
	if !g.enter() {
		return false
	}
	go func() {
		defer g.leave()
		work()
	}()
	return true
}

func (g *gate) isClosed() bool { return g.closed.Load() }

// close reports whether the gate was open.
func (g *gate) close() bool { return !g.closed.Swap(true) }

// wait waits until all callers have left the closed gate.
func (g *gate) wait() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.running.Load() > 0 {
		g.idle.Wait()
	}
}
