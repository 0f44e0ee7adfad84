package index

import "unsafe"

// A state says whether a Version is live, dropped or a copy. It is a single word, so that a reader
// needs one atomic load, and a Version stays within its size class. It has one of three forms:
//
//	live                the version is planned or kept
//	droppedBefore(n)    it is dropped, and snapshot n is the first that does not see it
//	copyAsOf(n)         it is a copy of a packed version, made when packedLogs.unpacks was n
//
// As an integer, the state of a copy is greater than the number of any snapshot. So isKeptFor is true
// for every copy without a special case, which is right because only kept versions are packed.
type state uint64

const (
	live state = 0

	// neverLinked is the state of a version that its own change has dropped. No snapshot sees it, and
	// only the watchers that must not skip a version receive it.
	neverLinked state = 1

	// plainCopy is a copy of unknown age, whose methods always look its key up again.
	plainCopy state = 1 << 63
)

// droppedBefore returns the state of a dropped version, given the number of the next snapshot to be
// opened. These numbers begin with 1, so the result is never live.
func droppedBefore(snapshot uint64) state { return state(snapshot) }

// copyAsOf returns the state of a copy that a listing makes, given the counter packedLogs.unpacks
// from before the lookup. A packed log must be unpacked before it can change. So while the counter has
// that value, the copy is up to date, and IsKept, Head and HistoryFrom need no lookup
// (BenchmarkPacking). The counter is never 0, so the result is never plainCopy.
func copyAsOf(unpacks uint64) state { return plainCopy | state(unpacks) }

func (s state) isCopy() bool    { return s >= plainCopy }
func (s state) isDropped() bool { return s != live && s < plainCopy }

// isKeptFor reports whether a version had not been dropped when a snapshot was opened.
func (s state) isKeptFor(snapshot uint64) bool { return s == live || s > droppedBefore(snapshot) }

func (v *Version) state() state     { return state(v.stateWord.Load()) }
func (v *Version) setState(s state) { v.stateWord.Store(uint64(s)) }

// initState is setState for a version that no other goroutine has yet. An atomic store would wait for
// all pending cache misses (BenchmarkScan).
func (v *Version) initState(s state) { *(*state)(unsafe.Pointer(&v.stateWord)) = s }
