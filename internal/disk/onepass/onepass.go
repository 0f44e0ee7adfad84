// Package onepass serves inside.KV.ReadOnce, the option of a database whose data is read once, as
// by the commands that load and export a bucket. The database then keeps nothing that only a second
// read would gain from. No result changes.
//
//   - The file store does not map large segments for reading. Each page of a mapping that was read
//     counts as memory of the process.
//   - A listing of all entries reads many values at a time in the order of the log, and so do an export
//     and a comparison of buckets.
package onepass

import "sync/atomic"

// descriptors counts the files of the process that stay open in place of a mapping.
var descriptors atomic.Int64

// TakeDescriptor reports whether the process can afford another such file. If so, the caller calls
// ReturnDescriptor when it has closed the file.
func TakeDescriptor() bool {
	if descriptors.Add(1) > spareDescriptors() {
		ReturnDescriptor()
		return false
	}
	return true
}

// ReturnDescriptor undoes one successful TakeDescriptor.
func ReturnDescriptor() { descriptors.Add(-1) }
