package engine

import "slices"

// An observer learns of each change before it is published. It serves a long call that needs facts
// which the index forgets. Engine.mu is held during its methods.
type observer interface {
	observe(c *change)
	// isDone reports whether the call has ended. The engine then forgets the observer.
	isDone() bool
}

// addObserver registers an observer. Engine.mu is held.
func (e *Engine) addObserver(o observer) {
	e.observers = append(slices.DeleteFunc(e.observers, observer.isDone), o)
}

// tellObservers passes a change to the observers. Engine.mu is held.
func (e *Engine) tellObservers(c *change) {
	e.observers = slices.DeleteFunc(e.observers, observer.isDone)
	for _, o := range e.observers {
		o.observe(c)
	}
}
