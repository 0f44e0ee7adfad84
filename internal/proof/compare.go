package proof

import (
	"fmt"
	"slices"
	"strings"

	"github.com/revkv/kv/kvtest"
)

// Compare runs operations on a model and on an implementation. It returns the index and both
// answers of the first operation on which they disagree, or ok if there is none.
func Compare(m *Model, p kvtest.Place, ops []kvtest.Op) (i int, want, got string, ok bool) {
	for i, op := range ops {
		want, got := m.Do(op), p.Do(op)
		if !same(op, want, got) {
			return i, want, got, false
		}
	}
	return 0, "", "", true
}

// same reports whether an implementation's answer agrees with the model's. A watcher may deliver
// CaughtUp later than the model does. It may also deliver markers that the model has removed, and
// synthetic ones: see kv.Event.Gone.
func same(op kvtest.Op, want, got string) bool {
	if want == got {
		return true
	}
	if op.Do != "read" {
		return false
	}
	wantLines := strings.Split(want, "\n")
	gotLines := slices.DeleteFunc(strings.Split(got, "\n"), func(line string) bool {
		return isMarkerLine(line) && !slices.Contains(wantLines, line)
	})
	if len(gotLines) == 0 {
		gotLines = []string{kvtest.ListAnswer(nil, nil)}
	}
	return slices.Equal(wantLines, gotLines) || catchesUpLater(wantLines, gotLines)
}

// isMarkerLine reports whether a line of an answer is a delete or purge marker.
func isMarkerLine(line string) bool {
	fields := strings.Fields(line) // revision, key, operation
	return len(fields) > 2 && (fields[2] == "DELETE" || fields[2] == "PURGE")
}

// catchesUpLater reports whether got differs from want only by a later CaughtUp.
func catchesUpLater(want, got []string) bool {
	i := slices.Index(want, kvtest.CaughtUp)
	j := slices.Index(got, kvtest.CaughtUp)
	if i < 0 || j <= i {
		return false
	}
	return slices.Equal(slices.Concat(want[:i], want[i+1:]), slices.Concat(got[:j], got[j+1:]))
}

// Contents returns the status and the kept revisions of every bucket as a string.
func Contents(p kvtest.Place) (text string) {
	for _, name := range bucketNames(p) {
		text += bucketContents(p, name)
	}
	return text
}

func bucketNames(p kvtest.Place) []string {
	names := p.Do(kvtest.Op{Do: "buckets"})
	if names == "none" {
		return nil
	}
	return strings.Split(names, "\n")
}

func bucketContents(p kvtest.Place, name string) (text string) {
	status := kvtest.Op{Do: "status", Bucket: name}
	dump := kvtest.Op{Do: "dump", Bucket: name, Details: true}
	for _, op := range []kvtest.Op{status, dump} {
		text += fmt.Sprintln(kvtest.Step{Op: op, Answer: p.Do(op)})
	}
	return text
}
