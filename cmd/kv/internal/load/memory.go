package load

import (
	"bytes"
	"fmt"
	"regexp"
	"runtime/debug"
	"runtime/metrics"
)

// maxNodes limits the names and values of a YAML, TOML or INI file. Each takes about 300 bytes of
// memory, and as few as two in the file.
const maxNodes = 3_000_000

var errTooManyNodes = fmt.Errorf("the file has more than %d million names and values, the limit for parsing it whole: "+
	"use JSON Lines or CSV for larger data", maxNodes/1_000_000)

// maxJSONValues limits a JSON file that is parsed whole. Its values take less memory, because no
// library builds a tree first.
const maxJSONValues = 5_000_000

var errTooManyValues = fmt.Errorf("the file has more than %d million values, the limit for --select: "+
	"extract the subtree first, for example with jq", maxJSONValues/1_000_000)

// A nodeCount is the number of names and values that a parser has read.
type nodeCount int

func (c *nodeCount) add(n nodeCount) error {
	*c += n
	if *c > maxNodes {
		return errTooManyNodes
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
var tomlOpaque = regexp.MustCompile(`"""(?s:\\.|.)*?"{3,5}|'''(?s:.)*?'{3,5}|"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|#.*|[0-9]+\.[0-9]+`)

// checkTOMLNodes rejects a file with too many nodes. It estimates them from the punctuation,
// because the library parses an array of any size in one call.
func checkTOMLNodes(content []byte) error {
	estimate := func(text []byte) (nodes int) {
		for _, mark := range []string{",", ".", "[", "{", "=", "="} { // = joins a name and a value
			nodes += bytes.Count(text, []byte(mark))
		}
		return nodes
	}
	if estimate(content) > maxNodes && estimate(tomlOpaque.ReplaceAll(content, nil)) > maxNodes {
		return errTooManyNodes
	}
	return nil
}

// maxYAMLAllocation is more than the library allocates for maxNodes nodes.
const maxYAMLAllocation = 300 * maxNodes

// A meteredReader fails once the program has allocated maxYAMLAllocation bytes. The library builds
// a whole document before its nodes can be counted, and only its input can interrupt it.
type meteredReader struct {
	input     *bytes.Reader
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
	if totalAllocated()-r.start > maxYAMLAllocation {
		r.exhausted = true
		return 0, errTooManyNodes
	}
	return r.input.Read(p)
}
