package ui

import (
	"regexp"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/moment"
)

// Time formats t in the local time zone, with its offset if that time occurs twice. As a moment,
// the result stands for the end of its second.
func Time(t time.Time) string { return formatTime(t.Local(), time.DateTime) }

// ExactTime is Time with nanoseconds, for a time that must select nothing later in its second.
func ExactTime(t time.Time) string { return formatTime(t.Local(), exactLayout) }

// OffsetWidth returns the width that a column of times from first until now must reserve for the
// offset of a time that occurs twice. It is 0 if the clocks have not changed.
func OffsetWidth(first time.Time) int {
	first = first.Local()
	_, change := first.ZoneBounds()
	if moment.IsAmbiguous(first) || !change.IsZero() && time.Until(change) < time.Hour {
		return len(moment.OffsetLayout)
	}
	return 0
}

// ExactTimeWidth is the width of an ExactTime without an offset.
const ExactTimeWidth = len(exactLayout)

const exactLayout = time.DateTime + ".000000000"

func formatTime(t time.Time, layout string) string {
	if moment.IsAmbiguous(t) {
		layout += moment.OffsetLayout
	}
	return t.Format(layout)
}

// formattedTime matches the results of Time and ExactTime.
var formattedTime = regexp.MustCompile(`^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d{9})?([+-]\d\d:\d\d)?$`)

// TimeOr is Time, with a text for the zero time.
func TimeOr(missing string, t time.Time) string {
	if t.IsZero() {
		return missing
	}
	return Time(t)
}
