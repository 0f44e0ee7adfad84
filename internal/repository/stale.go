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

// PartialError returns an error that matches ErrPartial and describes the buckets, or nil if there
// are none. It gives each reason once, because an outage makes all buckets stale.
func PartialError(stale []Stale) error {
	const maxInOneLine = 3
	if len(stale) == 0 {
		return nil
	}
	var reasons []string
	for _, sameReason := range groupBy(stale, func(s Stale) string { return s.Reason }) {
		var states []string
		for _, sameTime := range groupBy(sameReason, func(s Stale) int64 { return s.Time.UnixNano() }) {
			states = append(states, describeState(sameTime))
		}
		reasons = append(reasons, fmt.Sprintf("%s (%s)", strings.Join(states, ", "), sameReason[0].Reason))
	}
	if len(reasons) > maxInOneLine {
		return fmt.Errorf("%w:\n  %s", ErrPartial, strings.Join(reasons, "\n  "))
	}
	return fmt.Errorf("%w: %s", ErrPartial, strings.Join(reasons, "; "))
}

// describeState says what a point holds of buckets that have the same Time.
func describeState(stale []Stale) string {
	const maxNamed = 10
	var names []string
	for _, s := range stale[:min(len(stale), maxNamed)] {
		names = append(names, s.Bucket)
	}
	list := strings.Join(names, ", ")
	if len(stale) > maxNamed {
		list += fmt.Sprintf(" and %d more", len(stale)-maxNamed)
	}
	switch at := stale[0].Time; {
	case len(stale) == 1 && at.IsZero():
		return fmt.Sprintf("bucket %s is missing", list)
	case len(stale) == 1:
		return fmt.Sprintf("bucket %s has its state of %s", list, exact(at))
	case at.IsZero():
		return fmt.Sprintf("buckets %s are missing", list)
	default:
		return fmt.Sprintf("buckets %s have their state of %s", list, exact(at))
	}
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
