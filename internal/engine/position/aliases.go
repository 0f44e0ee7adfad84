package position

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// SharedName returns the name of the timeline that the copies of a log share.
func SharedName(created time.Time) string { return fmt.Sprintf("%X", created.UnixNano()) }

// Aliases are the names of a shared timeline, if the servers of its log disagree on the creation
// time. A Tracker knows only the first name. Positions are issued with the most recent one, which a
// process that starts now would choose too.
//
// Aliases are immutable. A nil pointer leaves all positions unchanged.
type Aliases struct {
	tracked, current string
	accepted         []interval
}

// An interval is a closed range of creation times, in Unix nanoseconds. It never begins before a
// time that the log has reported, because an earlier time can belong to a deleted predecessor.
type interval struct{ from, to int64 }

// NewAliases returns the aliases of a timeline that has only its first name.
func NewAliases(created time.Time) *Aliases {
	return (&Aliases{tracked: SharedName(created)}).With(created, 0)
}

// With returns aliases that issue the name of a creation time, and also accept the times up to skew
// after it.
func (a *Aliases) With(created time.Time, skew time.Duration) *Aliases {
	next := &Aliases{tracked: a.tracked, current: SharedName(created), accepted: a.accepted}
	times := interval{created.UnixNano(), created.Add(skew).UnixNano()}
	if !slices.Contains(a.accepted, times) {
		next.accepted = append(slices.Clone(a.accepted), times)
	}
	return next
}

// Issued converts a position of the tracker to the current name.
func (a *Aliases) Issued(position string) string {
	if a == nil || a.current == a.tracked {
		return position
	}
	name, revision, _ := strings.Cut(position, "-")
	if name != a.tracked {
		return position
	}
	return a.current + "-" + revision
}

// Tracked converts a position with an accepted name to that of the tracker. It returns any other
// position unchanged, and then reports whether that names an unknown creation time.
func (a *Aliases) Tracked(position string) (_ string, unknown bool) {
	name, revision, _ := strings.Cut(position, "-")
	if a == nil || name == a.tracked {
		return position, false
	}
	created, err := strconv.ParseInt(name, 16, 64)
	if err != nil {
		return position, false
	}
	for _, times := range a.accepted {
		if times.from <= created && created <= times.to {
			return a.tracked + "-" + revision, false
		}
	}
	return position, true
}
