package load

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// A file that is parsed whole can need 200 times its size in memory, and the Go runtime crashes if
// that is not available. So parsers charge each node to a budget.

// The memory that a name or a value takes at the peak of parsing, in bytes.
const (
	nodeCost = 350 // in YAML, TOML and INI
	// jsonValueCost is less, because no library builds a tree first.
	jsonValueCost = 200
)

// The memory that a streamed value takes at the peak of a load, with garbage.
const (
	valueCopies      = 5   // for each byte
	propertiesCopies = 20  // in the library for Java properties
	objectCost       = 16  // for each object in JSON
	fieldCost        = 300 // for each field of the widest one
	cellCost         = 128 // for each cell of a row
)

var errOutOfMemory = errors.New("the file has too many names and values to parse it whole in the available memory: " +
	"use JSON Lines or CSV for larger data")

// A budget is the number of bytes that a parser may still use.
type budget int64

// newBudget returns the budget for parsing a file. Small files are always parsed.
func (f *File) newBudget() budget {
	if f.memory > 0 {
		return f.memory
	}
	return budget(AvailableMemory())
}

// valueBudget is the memory for one value. It is measured once, or a value that the first pass has
// accepted could be rejected while the file is being written.
var valueBudget = sync.OnceValue(func() budget {
	const minimum = 32 << 20
	memory, addresses := availableMemory()
	// Threads and freed buffers take addresses too, but the heap has reserved some already.
	const reserved = 24 << 20
	return budget(max(min(memory, addresses/3*2+reserved), minimum))
})

// valueLimit returns the size limit of one row or value.
func (f *File) valueLimit() int64 {
	if f.Format == Properties {
		return int64(min(MaxValue, f.available/propertiesCopies))
	}
	return int64(min(MaxValue, f.available/valueCopies))
}

// canEscape reports whether there is memory for the cells of a row as strings of JSON.
func (f *File) canEscape(cells []string) bool {
	const shortEscape, longEscape = len(`\n`), len(`\u0000`)
	limit := int64(f.available/valueCopies) + readAhead
	var size int64
	for _, cell := range cells {
		size += int64(len(cell))
	}
	if size*int64(longEscape) <= limit {
		return true
	}
	for _, cell := range cells {
		for i := range len(cell) {
			switch c := cell[i]; {
			case c == '"', c == '\\', c == '\n', c == '\r', c == '\t', c == '\f', c == '\b':
				size += int64(shortEscape - 1)
			case c < ' ':
				size += int64(longEscape - 1)
			}
		}
	}
	return size <= limit
}

// A value is large from this size on.
const largeValue = 4 << 20

// collectIfTight frees the buffers of a large value if memory is scarce. A concurrent collection
// comes too late for their successors, which then need twice the addresses.
func (f *File) collectIfTight() {
	const ample = 2 * valueCopies * MaxValue
	if f.hasLargeValue && f.available < ample {
		runtime.GC()
	}
}

// valueLimitText describes valueLimit in a message.
func (f *File) valueLimitText() string {
	if limit := f.valueLimit(); limit < MaxValue {
		return fmt.Sprintf("%.1f MiB, the limit for the available memory", float64(limit)/(1<<20))
	}
	return fmt.Sprintf("%d MiB", MaxValue>>20)
}

// wholeLimitText describes the size limit of a file that is read whole, given that of its format.
func (f *File) wholeLimitText(limit int, purpose string) string {
	if f.valueLimit() < int64(limit) {
		return f.valueLimitText()
	}
	return fmt.Sprintf("%d MiB, the limit for %s", limit>>20, purpose)
}

// AvailableMemory estimates how many bytes the process can still allocate.
func AvailableMemory() int64 {
	const minimum = 64 << 20
	memory, addresses := availableMemory()
	return max(min(memory, addresses), minimum)
}

// spend returns errOutOfMemory if the budget is exceeded.
func (b *budget) spend(cost budget) error {
	*b -= cost
	if *b < 0 {
		return errOutOfMemory
	}
	return nil
}

// collectEagerly keeps the heap near its live size while a large file is parsed. By default the
// garbage collector lets it double.
func collectEagerly(content []byte) (restore func()) {
	const largeFile = 2 << 20
	const percent = 25
	if len(content) < largeFile {
		return func() {}
	}
	previous := debug.SetGCPercent(percent)
	return func() { debug.SetGCPercent(previous) }
}

// tomlOpaque matches the parts of TOML whose punctuation starts no node: strings, comments and
// decimal fractions.
var tomlOpaque = newPattern(`"""(?s:\\.|.)*?"{3,5}|'''(?s:.)*?'{3,5}|"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|#.*|[0-9]+\.[0-9]+`)

// checkTOMLNodes rejects a file that exceeds a budget. It estimates the nodes from the punctuation,
// because the library parses an array of any size in one call.
func checkTOMLNodes(content []byte, available budget) error {
	estimate := func(text []byte) (cost budget) {
		for _, mark := range []string{",", ".", "[", "{", "=", "="} { // = joins a name and a value
			cost += nodeCost * budget(bytes.Count(text, []byte(mark)))
		}
		return cost
	}
	if estimate(content) > available && estimate(tomlOpaque().ReplaceAll(content, nil)) > available {
		return errOutOfMemory
	}
	return nil
}

// A meteredReader fails once the program has allocated a budget for one document. The YAML library
// builds a whole document before its nodes can be counted, and only its input can interrupt it.
type meteredReader struct {
	input     *bytes.Reader
	limit     budget
	start     uint64 // the allocations of the program when the current document began
	exhausted bool
}

func totalAllocated() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// startDocument resets the meter.
func (r *meteredReader) startDocument() { r.start = totalAllocated() }

func (r *meteredReader) Read(p []byte) (int, error) {
	if budget(totalAllocated()-r.start) > r.limit {
		r.exhausted = true
		return 0, errOutOfMemory
	}
	return r.input.Read(p)
}
