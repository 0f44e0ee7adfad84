package index

import "unsafe"

// A state says what a Version is. It is a single word, so that a reader needs one atomic load, and a
// Version stays within its size class. It has one of three forms:
//
//	live                the version is planned or kept
//	droppedBefore(n)    it is dropped, and snapshot n is the first that does not see it
//	copyAsOf(n)         it is a copy of a packed version, made when n logs had been unpacked
//
// The forms are in ascending order, and every copy is greater than the number of any snapshot. So no
// snapshot takes a copy for dropped, which is right because only kept versions are packed.
type state uint64

const (
	live state = 0

	// neverLinked is the state of a version that its own change has dropped. No snapshot sees it, and
	// only the watchers that must not skip a version receive it.
	neverLinked state = 1

	// plainCopy is a copy of unknown age, whose methods always look its key up again.
	plainCopy state = 1 << 63
)

// droppedBefore returns the state of a version that is dropped before a snapshot is opened. The numbers
// of snapshots begin with 1.
func droppedBefore(snapshot uint64) state { return state(snapshot) }

// copyAsOf returns the state of a copy that a listing makes, given packedLogs.unpacks from before the
// lookup, which is never 0. As long as that counter has the same value, the copy is up to date, so
// IsKept, Head and HistoryFrom need no lookup (BenchmarkPacking).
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
