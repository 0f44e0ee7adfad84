// Package batchread lets the engine announce the reads of a scan to the file store, without adding
// to the API of package store.
package batchread

// A Reader is a log that reads several values faster than one at a time.
type Reader interface {
	// ReadValues fills those of values that are not nil, or replaces them by nil. Each has the length
	// of the value of its revision. It prefetches the others, or all if values is nil. It returns the
	// state of the scan for its next batch.
	ReadValues(s Scan, revisions []uint64, values [][]byte) Scan
}

// A Scan is what a Reader remembers between the batches of one scan, so that concurrent scans do
// not affect each other. A scan begins with the zero Scan.
type Scan struct {
	Sequential bool  // set by the caller if it also reads the records around those of the batch
	Ascending  bool  // set by the caller if it passes values, and its revisions ascend
	Cold       bool  // the last batch was not in the page cache
	Loaded     int64 // about how many bytes the scan has read from the disk
}

// A Delegate gives a log that embeds it a Reader, and no exported method.
type Delegate struct{ to Reader }

// To returns the Delegate for a Reader.
func To(r Reader) Delegate { return Delegate{r} }

func (d Delegate) reader() Reader { return d.to }

// Of returns the Reader that a log is or has, or nil.
func Of(log any) Reader {
	if d, ok := log.(interface{ reader() Reader }); ok {
		return d.reader()
	}
	r, _ := log.(Reader)
	return r
}
