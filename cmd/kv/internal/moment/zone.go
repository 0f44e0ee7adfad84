package moment

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

// OffsetLayout formats the offset that tells the two occurrences of a local time apart.
const OffsetLayout = "-07:00"

var (
	endsWithUTC = regexp.MustCompile(`^(.*[^ ]) *(?:z|utc|gmt)$`)

	// An offset needs a time of day, because a date ends like one. [time.Time.String] adds the name
	// of the zone, and can add a reading of the monotonic clock.
	endsWithOffset = regexp.MustCompile(`^(.*?:[0-9]{2}(?:[.,][0-9]+)?) *([+-][0-9:]+)` +
		`(?: [a-z]{3,5}| [+-][0-9]{2,4})?(?: m=[+-][0-9.]+)?$`)

	// meansUTC matches the values of TZ for which UTC is the right zone, although package time does
	// not load them: no name, a missing file of the system's zone, and POSIX forms such as UTC0.
	meansUTC = regexp.MustCompile(`(?i)^:?(|/etc/localtime|utc|gmt|([a-z]+|<.*>)[+-]?0[0:]*)$`)
)

// cutZone splits a text in lower case into a time and its zone. If the text does not end with a
// valid zone, cutZone returns the whole text and nil.
func cutZone(text string) (rest string, zone *time.Location) {
	if parts := endsWithOffset.FindStringSubmatch(text); parts != nil {
		for _, layout := range []string{OffsetLayout, "-0700", "-07"} {
			if t, err := time.Parse(layout, parts[2]); err == nil {
				return parts[1], time.FixedZone("", offsetOf(t))
			}
		}
	}
	if parts := endsWithUTC.FindStringSubmatch(text); parts != nil {
		return parts[1], time.UTC
	}
	return text, nil
}

// IsLocal reports whether text is a date or a time of day without a zone.
func IsLocal(text string) bool {
	m, err := parseTime(strings.ToLower(strings.TrimSpace(text)), time.Now(), endOf)
	return err == nil && m.Time.Location() == time.Local
}

// IsUnknownZone reports whether package time has replaced the zone tz, a value of TZ, with UTC. It
// does so silently for a misspelled name, and for a POSIX form such as CET-1. The argument local is
// [time.Local].
func IsUnknownZone(tz string, local *time.Location) bool {
	return local.String() == "UTC" && !meansUTC.MatchString(tz)
}

// IsAmbiguous reports whether the clocks in the location of t show its time twice, because they are
// set back.
func IsAmbiguous(t time.Time) bool {
	_, repeated := otherOccurrence(t)
	return repeated
}

// otherOccurrence returns another instant that has the local time of t, if there is one.
func otherOccurrence(t time.Time) (other time.Time, ok bool) {
	for _, distance := range []time.Duration{-day, day} {
		offset := offsetOf(t.Add(distance))
		other = t.Add(time.Duration(offsetOf(t)-offset) * time.Second)
		if !other.Equal(t) && offsetOf(other) == offset {
			return other, true
		}
	}
	return time.Time{}, false
}

// offsetOf returns the offset of t from UTC in seconds.
func offsetOf(t time.Time) int {
	_, offset := t.Zone()
	return offset
}

// ambiguousError returns the error for the text of a local time that stands for two instants.
func ambiguousError(text string, first, second time.Time) error {
	if second.Before(first) {
		first, second = second, first
	}
	return fmt.Errorf("that time occurs twice, because the clocks are set back: the first is %q, and the second %q",
		text+first.Format(OffsetLayout), text+second.Format(OffsetLayout))
}
