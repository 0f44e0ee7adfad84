package journal

import "sync/atomic"

// A state is a stage in the life cycle of a Writer. The usual cycle is idle, starting, accepting,
// stopped, and idle again.
//
//	from                to          by                                         holding
//	unrecovered         idle        Recover, if there is no journal            maintenanceMu
//	idle                starting    Enter, when enough buckets wait            no lock
//	starting            accepting   start                                      maintenanceMu
//	starting            failed      start, if it cannot create the file        maintenanceMu
//	accepting           stopped     commit, if the file is full; stop          commitMu
//	accepting           failed      commit, after an error                     commitMu
//	stopped             failed      FreeSpace                                  maintenanceMu
//	any but accepting   paused      checkpoint, if failed or the file remains  maintenanceMu
//	                    idle        checkpoint, otherwise                      maintenanceMu
//	                    closed      Close                                      maintenanceMu
//
// Only a holder of commitMu ends accepting, so a commit has the file to itself.
type state int32

const (
	stateUnrecovered state = iota // Recover has not finished
	stateIdle                     // there is no file, and an append may ask for one
	stateStarting                 // an append has asked for a file
	stateAccepting                // the file takes frames
	stateStopped                  // the file takes no more frames, and a checkpoint follows
	stateFailed                   // like stopped, but the checkpoint leads to a pause
	statePaused                   // no file is started before the next checkpoint, after retryPause
	stateClosed
)

type atomicState struct{ value atomic.Int32 }

func (a *atomicState) is(s state) bool { return state(a.value.Load()) == s }
func (a *atomicState) set(s state)     { a.value.Store(int32(s)) }

// change sets the state to to if it is from, and reports whether it has.
func (a *atomicState) change(from, to state) bool {
	return a.value.CompareAndSwap(int32(from), int32(to))
}
