package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// This file checks recorded histories. It uses no code of the database. Every written value is
// unique, so a read identifies the write that it has seen.

// The violations that a history can have.
var (
	errNotSerializable = errors.New("violation of strict serializability")
	errNotAtMostOnce   = errors.New("violation of at-most-once")
	errNotASnapshot    = errors.New("violation of snapshot reads")
	errNotMonotonic    = errors.New("violation of monotonic reads")
)

// A version is a value of a key. An empty value is an absent key when read, and a delete when written.
type version struct {
	key, value string
	revision   uint64 // 0 if it is not known
}

type outcome int

const (
	// succeeded means that the call took effect at one moment between its start and its return.
	succeeded outcome = iota
	// unknown means that it may take effect at any moment after its start, or never.
	unknown
	// discarded means that it wrote nothing. It may have read an old snapshot.
	discarded
	// fresh means that a single read included all writes that were acknowledged before its start. It may
	// have seen one whose acknowledgement came after its return.
	fresh
)

// A call is a transaction, one discarded attempt of a transaction, or a single read or write.
type call struct {
	client       string
	began, ended time.Duration
	reads        []version // a range is a read of every key that it could contain
	writes       []version // each key once; a call that succeeded knows their revisions
	outcome      outcome
}

func (c *call) String() string {
	outcome := [...]string{succeeded: "succeeded", unknown: "unknown", discarded: "discarded", fresh: "fresh"}[c.outcome]
	return fmt.Sprintf("%s, %v to %v, %s: read %v, wrote %v", c.client, c.began, c.ended, outcome, c.reads, c.writes)
}

// A history is the calls on one bucket, beginning with its first write.
type history struct {
	start time.Time

	// mayTear allows a call with an unknown outcome to take effect in part, as on a full server with
	// one replica.
	mayTear bool

	// mayForget allows stale reads and false conditions, as under a leader whose disk is full.
	mayForget bool

	mu      sync.Mutex // guards the fields below
	calls   []*call
	watched []version // delivered to a watcher
}

func newHistory() *history { return &history{start: time.Now()} }

// begin returns a call that starts now.
func (h *history) begin(client string) *call {
	return &call{client: client, began: time.Since(h.start)}
}

// end records a call. If it has succeeded in writing, last is its last revision.
func (h *history) end(c *call, o outcome, last uint64) {
	c.ended = time.Since(h.start)
	c.outcome = o
	if o == succeeded {
		for i := range c.writes {
			c.writes[i].revision = last - uint64(len(c.writes)-1-i)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, c)
}

func (h *history) watch(v version) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.watched = append(h.watched, v)
}

// check returns the violations of a history, given the last revision of its stream.
func (h *history) check(last uint64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	err := errors.Join(h.checkAtMostOnce(last), h.checkSnapshots())
	if h.mayForget {
		return err
	}
	return errors.Join(err, h.checkMonotonic(), h.checkSerializable())
}

// checkAtMostOnce checks that every stored value has one revision, and comes from a call that may
// have written it. It also bounds the number of revisions, for those that no client has seen.
func (h *history) checkAtMostOnce(last uint64) error {
	var certain, possible uint64
	revisions := map[string]uint64{} // by value
	seen := slices.Clone(h.watched)
	for _, c := range h.calls {
		seen = append(seen, c.reads...)
		if c.outcome == discarded {
			continue
		}
		for _, w := range c.writes {
			revisions[w.value] = w.revision
		}
		possible += uint64(len(c.writes))
		if c.outcome == succeeded {
			certain += uint64(len(c.writes))
		}
	}
	for _, v := range seen {
		if v.value == "" {
			continue
		}
		revision, written := revisions[v.value]
		if !written {
			return fmt.Errorf("%w: %v is stored, although its write has failed or was retried", errNotAtMostOnce, v)
		}
		if revision != 0 && revision != v.revision {
			return fmt.Errorf("%w: %v is also stored as revision %d", errNotAtMostOnce, v, revision)
		}
		revisions[v.value] = v.revision
	}
	if last < certain || last > possible {
		return fmt.Errorf("%w: %d revisions are stored, but %d to %d were written", errNotAtMostOnce, last, certain, possible)
	}
	return nil
}

// checkSnapshots checks that no call, even a discarded one, has read a value together with a commit
// by which it was already overwritten.
func (h *history) checkSnapshots() error {
	revisions := map[string][]uint64{} // by key, in order
	endOfCommit := map[uint64]uint64{}
	for _, c := range h.commits() {
		for _, w := range c.writes {
			revisions[w.key] = append(revisions[w.key], w.revision)
			endOfCommit[w.revision] = c.lastRevision()
		}
	}
	for _, c := range h.calls {
		var newest uint64
		for _, r := range c.reads {
			newest = max(newest, r.revision, endOfCommit[r.revision])
		}
		for _, r := range c.reads {
			all := revisions[r.key]
			next, _ := slices.BinarySearch(all, r.revision+1)
			if r.value != "" && next < len(all) && all[next] <= newest {
				return fmt.Errorf("%w: revision %d has overwritten %v, but %v", errNotASnapshot, all[next], r, c)
			}
		}
	}
	return nil
}

// checkMonotonic checks that the fresh reads of a client never return to an older value of a key.
func (h *history) checkMonotonic() error {
	type reader struct{ client, key string }
	newest := map[reader]uint64{}
	for _, c := range h.calls {
		if c.outcome != fresh {
			continue
		}
		r := reader{c.client, c.reads[0].key}
		if c.reads[0].revision < newest[r] {
			return fmt.Errorf("%w: after revision %d, %v", errNotMonotonic, newest[r], c)
		}
		newest[r] = c.reads[0].revision
	}
	return nil
}

func (c *call) isCommit() bool       { return c.outcome == succeeded && len(c.writes) > 0 }
func (c *call) lastRevision() uint64 { return c.writes[len(c.writes)-1].revision }

// commits returns the calls that are known to have written, in the order of their revisions.
func (h *history) commits() []*call {
	commits := slices.DeleteFunc(slices.Clone(h.calls), func(c *call) bool { return !c.isCommit() })
	slices.SortFunc(commits, func(a, b *call) int { return cmp.Compare(a.lastRevision(), b.lastRevision()) })
	return commits
}

// A state is the state of the sequential model.
type state struct {
	values  map[string]string
	commits int  // how many of history.commits have taken effect
	over    bool // the history is over, so the remaining unknown calls have never taken effect
}

// checkSerializable has Porcupine search for a serial order. A history is strictly serializable if
// it is linearizable with the bucket as the only object, and transactions as its operations. The
// order must also agree with the revisions.
func (h *history) checkSerializable() error {
	commits := h.commits()
	model := porcupine.Model{
		Init: func() any { return state{values: map[string]string{}} },
		Step: func(s, input, _ any) (bool, any) { return step(s.(state), input.(*call), commits) },
		Equal: func(a, b any) bool {
			x, y := a.(state), b.(state)
			return x.commits == y.commits && x.over == y.over && maps.Equal(x.values, y.values)
		},
	}
	operations := h.operations()
	switch result, info := porcupine.CheckOperationsVerbose(model, operations, patience); result {
	case porcupine.Ok:
		return nil
	case porcupine.Illegal:
		return fmt.Errorf("%w: %s", errNotSerializable, describeDeadEnd(operations, info))
	default:
		return fmt.Errorf("the checker has not decided in %v: %s", patience, describeDeadEnd(operations, info))
	}
}

// step applies a call to a state, and reports whether the call is possible there. A nil call is the
// end of the history.
func step(s state, c *call, commits []*call) (bool, state) {
	if c == nil || s.over {
		s.over = true
		return c == nil || c.outcome == unknown, s
	}
	for _, r := range c.reads {
		if s.values[r.key] != r.value {
			return false, s
		}
	}
	if c.isCommit() {
		if commits[s.commits] != c {
			return false, s
		}
		s.commits++
	}
	if len(c.writes) > 0 {
		s.values = maps.Clone(s.values)
	}
	for _, w := range c.writes {
		s.values[w.key] = w.value
	}
	return true, s
}

// operations returns the calls that need a place in the serial order, and the end of the history.
// It omits an unknown call if no read can depend on it, which keeps the search small.
func (h *history) operations() (operations []porcupine.Operation) {
	const never = math.MaxInt64
	wasRead := map[string]bool{"": true} // any read of an absent key can depend on a delete
	for _, c := range h.calls {
		for _, r := range c.reads {
			wasRead[r.value] = true
		}
	}
	acknowledged := map[string]time.Duration{} // by value
	for _, c := range h.commits() {
		for _, w := range c.writes {
			acknowledged[w.value] = c.ended
		}
	}
	for _, c := range h.atomicCalls() {
		switch {
		case c.outcome == fresh:
			ended := max(c.ended, cmp.Or(acknowledged[c.reads[0].value], never))
			operations = append(operations, porcupine.Operation{Input: c, Call: int64(c.began), Return: int64(ended)})
		case c.outcome == succeeded:
			operations = append(operations, porcupine.Operation{Input: c, Call: int64(c.began), Return: int64(c.ended)})
		case c.outcome == unknown && slices.ContainsFunc(c.writes, func(w version) bool { return wasRead[w.value] }):
			operations = append(operations, porcupine.Operation{Input: c, Call: int64(c.began), Return: never})
		}
	}
	return append(operations, porcupine.Operation{Input: (*call)(nil), Call: never - 1, Return: never})
}

// atomicCalls returns the calls, and splits those that may be torn. The first part has the reads.
// Writes that the same calls have read stay together, which keeps the search small.
func (h *history) atomicCalls() (calls []*call) {
	readers := map[string][]*call{} // by value
	for _, c := range h.calls {
		for _, r := range c.reads {
			readers[r.value] = append(readers[r.value], c)
		}
	}
	for _, c := range h.calls {
		if !h.mayTear || c.outcome != unknown {
			calls = append(calls, c)
			continue
		}
		for rest := *c; len(rest.writes) > 0; rest.reads = nil {
			n := 1
			for n < len(rest.writes) && slices.Equal(readers[rest.writes[n].value], readers[rest.writes[0].value]) {
				n++
			}
			part := rest
			part.writes = rest.writes[:n]
			calls = append(calls, &part)
			rest.writes = rest.writes[n:]
		}
	}
	return calls
}

// describeDeadEnd shows the end of the longest serial order, and the call that cannot follow it.
func describeDeadEnd(operations []porcupine.Operation, info porcupine.LinearizationInfo) string {
	const context = 8
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	var text strings.Builder
	text.WriteString("the longest serial order ends with\n")
	rest := slices.Clone(operations)
	for i, id := range longest {
		rest[id].Return = math.MaxInt64
		if i >= len(longest)-context {
			fmt.Fprintln(&text, "\t", operations[id].Input)
		}
	}
	stuck := slices.MinFunc(rest, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	fmt.Fprint(&text, "and has no place for\n\t ", stuck.Input)
	return text.String()
}
