package storetest

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// A Call is a kind of call to a Disk.
type Call string

// The calls of a backend and of its logs.
const (
	Buckets   Call = "Buckets"
	Create    Call = "Create"
	Open      Call = "Open"
	Configure Call = "Configure"
	Delete    Call = "Delete"
	Records   Call = "Records" // the start of the iteration
	Append    Call = "Append"
	Value     Call = "Value"
)

// controls are the faults and gates that a test has set.
type controls struct {
	controlMu  sync.Mutex
	counts     map[Call]int
	before     map[Call]func() error
	faults     map[Call]map[int]error // by the number of the call
	entryGates map[Call]*Gate         // see Hold
	exitGates  map[Call]*Gate         // see HoldReturn
}

// call counts a call and runs f, subject to the controls.
func (c *controls) call(kind Call, f func() error) error {
	c.controlMu.Lock()
	if c.counts == nil {
		c.counts = map[Call]int{}
	}
	c.counts[kind]++
	fault := c.faults[kind][c.counts[kind]]
	before := c.before[kind]
	entry := c.entryGates[kind]
	exit := c.exitGates[kind]
	c.controlMu.Unlock()

	entry.pass()
	if before != nil {
		if err := before(); err != nil {
			return err
		}
	}
	if fault != nil {
		return fault
	}
	err := f()
	exit.pass()
	return err
}

// Count returns the number of calls of a kind, including failed and blocked ones.
func (c *controls) Count(kind Call) int {
	c.controlMu.Lock()
	defer c.controlMu.Unlock()
	return c.counts[kind]
}

// Before makes each later call of a kind run f first. If f returns an error, the call returns it
// and does nothing else. A nil f removes the hook.
func (c *controls) Before(kind Call, f func() error) {
	c.controlMu.Lock()
	defer c.controlMu.Unlock()
	if c.before == nil {
		c.before = map[Call]func() error{}
	}
	c.before[kind] = f
}

// Fail makes the n-th call of a kind from now on return err and do nothing else. The next call has
// n = 1.
func (c *controls) Fail(kind Call, n int, err error) {
	c.controlMu.Lock()
	defer c.controlMu.Unlock()
	if c.faults == nil {
		c.faults = map[Call]map[int]error{}
	}
	if c.faults[kind] == nil {
		c.faults[kind] = map[int]error{}
	}
	c.faults[kind][c.counts[kind]+n] = err
}

// Hold makes all later calls of a kind block before they do anything, until the gate is opened.
func (c *controls) Hold(kind Call) *Gate { return c.addGate(kind, &c.entryGates) }

// HoldReturn makes all later calls of a kind block after their work, before they return, until the
// gate is opened.
func (c *controls) HoldReturn(kind Call) *Gate { return c.addGate(kind, &c.exitGates) }

func (c *controls) addGate(kind Call, gates *map[Call]*Gate) *Gate {
	c.controlMu.Lock()
	defer c.controlMu.Unlock()
	if *gates == nil {
		*gates = map[Call]*Gate{}
	}
	if (*gates)[kind] != nil {
		panic(fmt.Sprintf("storetest: calls of %s are already blocked", kind))
	}
	g := &Gate{opened: make(chan struct{})}
	g.remove = func() {
		c.controlMu.Lock()
		defer c.controlMu.Unlock()
		delete(*gates, kind)
	}
	(*gates)[kind] = g
	return g
}

// A Gate blocks calls.
type Gate struct {
	remove  func()
	once    sync.Once
	opened  chan struct{}
	waiting atomic.Int64
}

// pass waits until the gate is opened. A nil gate is open.
func (g *Gate) pass() {
	if g == nil {
		return
	}
	g.waiting.Add(1)
	defer g.waiting.Add(-1)
	<-g.opened
}

// Waiting returns the number of calls that the gate blocks.
func (g *Gate) Waiting() int { return int(g.waiting.Load()) }

// Open releases the blocked calls and removes the gate. A second Open does nothing.
func (g *Gate) Open() {
	g.once.Do(func() {
		g.remove()
		close(g.opened)
	})
}

// An overlapDetector rejects concurrent calls.
type overlapDetector struct{ calls atomic.Int32 }

func (d *overlapDetector) enter() error {
	if d.calls.Add(1) > 1 {
		d.calls.Add(-1)
		return fmt.Errorf("%w: two calls at once", errMisuse)
	}
	return nil
}

func (d *overlapDetector) leave() { d.calls.Add(-1) }
