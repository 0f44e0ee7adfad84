package engine

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/engine/gap"
	"github.com/revkv/kv/internal/engine/rule"
)

// An Annotation tells a replica what the engine knows of the revisions before a version, and the
// kept versions do not show. A served directory sends it with the version, if the client asks for
// that.
//
// A replica receives only kept versions, and must assume the worst of each missing revision: that
// it belonged to any key, even to one that is gone (follow/witness.go). That makes rollbacks fail
// on the replica which succeed on the original. With depth 2:
//
//	1 put a   2 put b   3 put a   4 put a
//
// A new replica receives 2, 3 and 4, and cannot rule out that revision 1 was a value of b. The
// annotation of revision 2 is "first trimmed=1": b is new, and the one missing revision before it
// was trimmed from a key that still exists.
type Annotation struct {
	IsFirst bool // the key had no version right before

	// Trimmed is how many revisions right before the version are missing, but hide no key.
	Trimmed uint64

	// Ended is the revision of a marker or a value that has expired, and may have replaced the previous
	// value of the key; or 0.
	Ended uint64

	// ShortestLife is [gap.Losses.ShortestLife]. It qualifies IsFirst, which ignores expired values.
	ShortestLife time.Duration
}

// The words of the text of an Annotation. Other releases read it, and ignore unknown words.
const (
	firstWord   = "first"
	trimmedWord = "trimmed"
	endedWord   = "ended"
	lifeWord    = "life"
)

// String returns the words that apply, separated by spaces.
func (a Annotation) String() string {
	var words []string
	if a.IsFirst {
		words = append(words, firstWord)
	}
	if a.Trimmed > 0 {
		words = append(words, fmt.Sprint(trimmedWord, "=", a.Trimmed))
	}
	if a.Ended > 0 {
		words = append(words, fmt.Sprint(endedWord, "=", a.Ended))
	}
	if a.ShortestLife > 0 {
		words = append(words, fmt.Sprint(lifeWord, "=", int64(a.ShortestLife)))
	}
	return strings.Join(words, " ")
}

// ParseAnnotation is the inverse of [Annotation.String].
func ParseAnnotation(text string) (a Annotation) {
	for word := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(word, "=")
		number, _ := strconv.ParseUint(value, 10, 64) // 0 claims nothing
		switch name {
		case firstWord:
			a.IsFirst = true
		case trimmedWord:
			a.Trimmed = number
		case endedWord:
			a.Ended = number
		case lifeWord:
			a.ShortestLife = time.Duration(number)
		}
	}
	return a
}

// Annotate returns the text of the [Annotation] of a revision of key, which can be empty. previous
// is the last revision that the replica has received.
func (e *Engine) Annotate(key string, revision, previous uint64) string {
	if !rule.KeepsHistory(e.config.Load().Depth) { // no rollback is possible
		return ""
	}
	a := Annotation{IsFirst: e.isFirst(key, revision), Ended: e.endBefore(key, revision)}
	if a.IsFirst {
		a.ShortestLife = e.shortestLife()
	}
	if revision > previous+1 && e.hasOnlyTrimmed(previous, revision) && !e.hasLossBetween(previous, revision) {
		a.Trimmed = revision - previous - 1
	}
	return a.String()
}

// endBefore returns [Annotation.Ended] for a revision of key.
func (e *Engine) endBefore(key string, revision uint64) uint64 {
	history := e.historyOf(key, revision-1, nil)
	if len(history) == 0 {
		return 0
	}
	previous := history[len(history)-1]
	if previous.Revision >= revision || !isValue(previous) {
		return 0
	}
	if end := e.EndOf(previous); end < revision {
		return end
	}
	return 0
}

// isFirst reports whether a revision certainly created key, even if the key has later versions.
//
// BeginsAt alone is not enough, because it takes a history that is not full for complete. With
// depth 3, suppose that a key is written at the revisions 1 to 4, which trims 1, and that 3 then
// expires. The history is 2 and 4, so 2 seems to have created the key. Only the loss that covers
// revision 1 shows otherwise.
func (e *Engine) isFirst(key string, revision uint64) bool {
	if !e.BeginsAt(key, revision) {
		return false
	}
	history := e.keptHistory(key)
	if len(history) == 0 || history[0].Revision != revision || slices.ContainsFunc(history, e.Expired) {
		return false
	}
	if len(history) == 1 {
		return true
	}
	losses, _ := e.losses(e.currentGaps())
	return !losses.Covers(key, revision-1)
}

// keptHistory returns the kept versions of a loaded key, oldest first, including expired ones.
func (e *Engine) keptHistory(key string) []*Version {
	e.mu.Lock()
	defer e.mu.Unlock()
	newest := e.index.Visible(key)
	if newest == nil {
		return nil
	}
	return newest.AppendOldest(nil, newest.Kept())
}

// hasOnlyTrimmed reports whether all revisions after previous and before next are missing, and
// belong to keys that still exist.
//
// The key of a missing revision is unknown, so that is certain only if the bucket has never removed
// any key. Checking the losses would not be enough: the purge requests of a NATS client, including
// those of its PurgeDeletes, reach the engine as calls of Erase, which records no loss when it
// removes a whole key.
func (e *Engine) hasOnlyTrimmed(previous, next uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.ownsLog() || e.IsPartial() || !e.gaps.HasKeptKeys(subject.All.String()) {
		return false
	}
	for v := range e.index.Between(previous, next-1) {
		if v.IsKept() { // it has just expired, or the follower does not select it
			return false
		}
	}
	return true
}

// hasLossBetween reports whether the range of a loss of values reaches between two revisions. A
// missing revision there can be a purge marker that has expired, before which its key had a value.
func (e *Engine) hasLossBetween(previous, next uint64) bool {
	losses, _ := e.losses(e.currentGaps())
	return slices.ContainsFunc(losses, func(l gap.Loss) bool { return l.From < next && (l.To > previous || l.To == 0) })
}
