package repository

import (
	"fmt"
	"strings"
	"time"
)

// A Stale is a bucket that was unreadable when a point was saved, or whose replica was behind.
type Stale struct {
	Bucket string
	Time   time.Time // of the earlier state that the point holds; zero if it lacks the bucket
	Reason string
}

// few is how many buckets or reasons a line of an error spells out.
const few = 3

// PartialError returns an error that matches ErrPartial and describes the buckets, or nil if there
// are none. It gives each reason once, because an outage makes all buckets stale.
func PartialError(stale []Stale) error {
	if len(stale) == 0 {
		return nil
	}
	var reasons []string
	for _, sameReason := range groupBy(stale, func(s Stale) string { return s.Reason }) {
		var states []string
		for _, sameTime := range groupBy(sameReason, func(s Stale) int64 { return s.Time.UnixNano() }) {
			states = append(states, describeStates(sameTime))
		}
		reasons = append(reasons, fmt.Sprintf("%s (%s)", strings.Join(states, ", "), sameReason[0].Reason))
	}
	if len(reasons) > few {
		return fmt.Errorf("%w:\n  %s", ErrPartial, strings.Join(reasons, "\n  "))
	}
	return fmt.Errorf("%w: %s", ErrPartial, strings.Join(reasons, "; "))
}

// describeStates says what a point holds of buckets that have the same Time.
func describeStates(stale []Stale) string {
	const maxNamed = 10
	ofOne, ofMany := "is missing", "are missing"
	if at := stale[0].Time; !at.IsZero() {
		ofOne, ofMany = "has its state of "+exact(at), "have their state of "+exact(at)
	}
	var names []string
	for _, s := range stale {
		names = append(names, s.Bucket)
	}
	switch {
	case len(names) <= few:
		for i, name := range names {
			names[i] = fmt.Sprintf("bucket %s %s", name, ofOne)
		}
		return strings.Join(names, ", ")
	case len(names) <= maxNamed:
		return fmt.Sprintf("buckets %s %s", strings.Join(names, ", "), ofMany)
	}
	return fmt.Sprintf("buckets %s and %d more %s", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed, ofMany)
}

// groupBy returns the buckets with equal keys, in the order of their first occurrence.
func groupBy[K comparable](stale []Stale, keyOf func(Stale) K) (groups [][]Stale) {
	indexes := map[K]int{}
	for _, s := range stale {
		i, found := indexes[keyOf(s)]
		if !found {
			i = len(groups)
			indexes[keyOf(s)] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], s)
	}
	return groups
}
