package rollback

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/onserver"
)

// A Writer is a header with which a program marks its writes, such as "Job: sweeper".
type Writer struct{ Name, Value string }

// String returns the header in the syntax of --by.
func (w Writer) String() string { return w.Name + ": " + w.Value }

// wrote reports whether the headers of a revision include w.
func (w Writer) wrote(headers map[string][]string) bool {
	return slices.Contains(headers[w.Name], w.Value)
}

// AnyOf treats several writers as one. If it is empty, it stands for all writers.
type AnyOf []Writer

// Quoted returns the headers for a message.
func (ws AnyOf) Quoted() string {
	return strings.Join(ui.Converted(ws, func(w Writer) string { return ui.Quoted(w.String()) }), " or ")
}

func (ws AnyOf) wrote(headers map[string][]string) bool {
	return len(ws) == 0 || slices.ContainsFunc(ws, func(w Writer) bool { return w.wrote(headers) })
}

// isRival reports whether a write that is not selected belongs to another job: it has a header with
// the name of a selected one. The value "none" is how the manual marks a correction.
func (ws AnyOf) isRival(headers map[string][]string) bool {
	return slices.ContainsFunc(ws, func(w Writer) bool {
		values := headers[w.Name]
		return len(values) > 0 && !slices.Contains(values, "none")
	})
}

// canBeTyped reports whether a user can pass w to --by as it is shown.
func (w Writer) canBeTyped() bool {
	isHidden := func(c rune) bool { return !unicode.IsGraphic(c) || c == utf8.RuneError }
	return onserver.IsValidName(w.Name) && !onserver.IsReserved(w.Name) &&
		w.Value != "" && w.Value == strings.TrimSpace(w.Value) && !strings.ContainsFunc(w.Value, isHidden)
}

// A Share is the number of keys or revisions that have the header of a writer.
type Share struct {
	Writer Writer
	Count  int
}

// A tally counts revisions by their headers.
type tally map[Writer]int

func (t tally) add(headers map[string][]string) {
	for name, values := range headers {
		for i, value := range values {
			if !slices.Contains(values[:i], value) {
				t[Writer{name, value}]++
			}
		}
	}
}

// ranking returns the writers with at least some revisions, the most frequent first.
func (t tally) ranking(atLeast int) (shares []Share) {
	for w, n := range t {
		if n >= atLeast && w.canBeTyped() {
			shares = append(shares, Share{w, n})
		}
	}
	slices.SortFunc(shares, func(a, b Share) int {
		if a.Count != b.Count {
			return cmp.Compare(b.Count, a.Count)
		}
		return cmp.Or(cmp.Compare(a.Writer.Name, b.Writer.Name), cmp.Compare(a.Writer.Value, b.Writer.Value))
	})
	return shares
}

// An authorship has the keys that each writer has written.
type authorship map[writtenKey]bool

type writtenKey struct {
	key    string
	writer Writer
}

// add copies the strings, which can belong to the buffer of a listing.
func (a authorship) add(key string, headers map[string][]string) {
	for name, values := range headers {
		for _, value := range values {
			a[writtenKey{strings.Clone(key), Writer{strings.Clone(name), strings.Clone(value)}}] = true
		}
	}
}

// tally counts the keys of each writer.
func (a authorship) tally() tally {
	counts := tally{}
	for written := range a {
		counts[written.writer]++
	}
	return counts
}

// maxOffered is the number of writers that a preview offers from one source.
const maxOffered = 4

// OtherWriters returns the few headers that the range has written to the most keys, apart from the
// offered ones. s can be nil. Once a service has edited all keys of a job, no change replaces a
// revision with the job's header, but a merge by that writer is still the best repair.
func (s *Spared) OtherWriters(offered []Share) []Share {
	if s == nil {
		return nil
	}
	shares := slices.DeleteFunc(s.writers.ranking(2), func(share Share) bool {
		return slices.ContainsFunc(offered, func(o Share) bool { return o.Writer == share.Writer })
	})
	return shares[:min(len(shares), maxOffered)]
}

// Writers returns the few headers that occur most often in the revisions that some changes would
// replace. It omits the headers of a single key, such as the ID of a request.
func Writers(changes []kv.Change) []Share {
	counts := tally{}
	for i := range changes {
		counts.add(changes[i].Now.Headers)
	}
	shares := counts.ranking(2)
	return shares[:min(len(shares), maxOffered)]
}

// A NoWriterError means that no known write of a range has a header.
type NoWriterError struct {
	Writer       Writer
	Others       []Share // the headers that occur, the most frequent first
	IsIncomplete bool    // the range has writes that are not known
}

func (e *NoWriterError) Error() string {
	const maxShown, maxPerName = 10, 3 // the values of one name must not hide the other names
	var shown []string
	perName := map[string]int{}
	for _, share := range e.Others {
		perName[share.Writer.Name]++
		if len(shown) < maxShown && perName[share.Writer.Name] <= maxPerName {
			shown = append(shown, ui.Quoted(share.Writer.String()))
		}
	}
	if more := len(e.Others) - len(shown); more > 0 {
		shown = append(shown, fmt.Sprintf("and %d more", more))
	}
	others := "The selected writes have no headers."
	if len(shown) > 0 {
		others = "The selected writes have these headers: " + strings.Join(shown, ", ")
	}
	return fmt.Sprintf("no write in the range has the header %s\n%s", ui.Quoted(e.Writer.String()), others)
}
