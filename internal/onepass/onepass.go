// Package onepass tells the library that the process reads its data once and then exits, as the
// commands that load and export a bucket do. The library then keeps nothing that only a second read
// would gain from. No result changes.
//
//   - The file store does not map large segments for reading. Each page of a mapping that was read
//     counts as memory of the process.
//   - A listing of all entries sorts the keys instead of building a tree, and reads the values in
//     the order of the log.
//
// The kv command uses [Begin], so that keeps its type and meaning.
package onepass

import "sync/atomic"

var passes atomic.Int32

// Begin affects the files that are opened and the listings that start until end is called.
func Begin() (end func()) {
	passes.Add(1)
	return func() { passes.Add(-1) }
}

// IsActive reports whether a pass has begun and not ended.
func IsActive() bool { return passes.Load() > 0 }
