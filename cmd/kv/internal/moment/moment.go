// Package moment parses points in the history of a bucket as users type them: yesterday, 10m,
// 2026-12-22 14:18, or a revision.
package moment

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/xhit/go-str2duration/v2"
)

// A Moment is a time or, if Time is zero, a revision.
type Moment struct {
	Time     time.Time
	Revision uint64
	IsNow    bool // the time was given as "now"
}

var errMoment = errors.New("a moment is yesterday, 10m, 14:18, 2026-12-22, 2026-12-22 14:18, or a revision of the bucket such as 7; " +
	"a time can end with UTC or an offset such as +02:00")

// Parse parses a moment. A day, minute or second stands for its end, so that "yesterday" includes
// all writes of that day. A time with a fraction is an instant, unless the fraction is zero and
// does not have nine digits. A time without a zone is in the location of now, and is rejected if it
// occurs twice there.
func Parse(text string, now time.Time) (Moment, error) { return parse(text, now, endOf) }

// ParseStart is like Parse, but a day, minute or second stands for its start.
func ParseStart(text string, now time.Time) (Moment, error) {
	return parse(text, now, func(start time.Time, _ time.Duration) time.Time { return start })
}

// Check returns an error for a moment that parses, but cannot be what the user means: a time of day
// that is still to come, as 23:50 is after midnight, or a duration with the unit M. It accepts a date
// in the future, because a wrong clock can have given that date to a revision or a point.
func Check(text string, now time.Time) error {
	if IsFuture(text, now) && !date.MatchString(text) {
		return fmt.Errorf("that time is in the future: it is now %s\n"+
			`A time without a date means today, and "yesterday 23:50" the day before.`, now.Format(time.DateTime+" MST"))
	}
	return CheckUnit(text)
}

// CheckUnit returns an error if a duration has the unit M. That is a month in the nats tool, but
// looks like a minute.
func CheckUnit(text string) error {
	if capitalM.MatchString(text) {
		return errors.New("the unit M is ambiguous: write m for minutes, or 30d for a month")
	}
	return nil
}

// IsFuture reports whether text is a time that has not begun, so the present day or minute is not
// in the future. Nor is a time that was copied from a server whose clock is a few seconds ahead.
func IsFuture(text string, now time.Time) bool {
	const clockSkew = 10 * time.Second
	m, err := ParseStart(text, now)
	return err == nil && m.Time.Sub(now) > clockSkew
}

// endOf returns the last instant of a day, minute or second.
func endOf(start time.Time, length time.Duration) time.Time {
	switch {
	case length == day: // not always 24 hours
		return start.AddDate(0, 0, 1).Add(-time.Nanosecond)
	case start.Nanosecond() == 0:
		return start.Add(length - time.Nanosecond)
	}
	return start
}

// parse parses a moment. If that is a period, choose selects an instant of it.
func parse(text string, now time.Time, choose func(start time.Time, length time.Duration) time.Time) (Moment, error) {
	if revision, err := strconv.ParseUint(text, 10, 64); err == nil {
		return Moment{Revision: revision}, nil
	}
	words := strings.ToLower(strings.TrimSpace(text))
	if words == "now" {
		return Moment{Time: now, IsNow: true}, nil
	}
	ago, _ := strings.CutSuffix(words, " ago")
	if d, err := Duration(article.ReplaceAllString(ago, "1 ")); err == nil && d >= 0 {
		return Moment{Time: now.Add(-d)}, nil
	}
	return parseTime(words, now, choose)
}

// parseTime parses a date, a time of day, or both, in lower case.
func parseTime(words string, now time.Time, choose func(start time.Time, length time.Duration) time.Time) (Moment, error) {
	words, zone := cutZone(words)
	if zone != nil {
		now = now.In(zone)
	}
	today := now.Format(time.DateOnly)
	words = strings.Replace(words, "yesterday", now.AddDate(0, 0, -1).Format(time.DateOnly), 1)
	words = strings.Replace(words, "today", today, 1)
	if clock.MatchString(words) {
		words = today + " " + words
	}
	words = strings.ToUpper(words)
	for _, f := range formats {
		t, err := time.ParseInLocation(f.layout, words, now.Location())
		if err != nil {
			continue
		}
		if other, repeated := otherOccurrence(t); repeated && f.precision != day {
			return Moment{}, ambiguousError(words, t, other)
		}
		if nanoseconds.MatchString(words) {
			return Moment{Time: t}, nil
		}
		return Moment{Time: choose(t, f.precision)}, nil
	}
	return Moment{}, errMoment
}

const day = 24 * time.Hour

var formats = []struct {
	layout    string
	precision time.Duration
}{
	{time.DateTime, time.Second},
	{"2006-01-02T15:04:05", time.Second},
	{"2006-01-02 15:04", time.Minute},
	{"2006-01-02T15:04", time.Minute},
	{time.DateOnly, day},
}

var (
	article = regexp.MustCompile(`^(an?|last) `)
	clock   = regexp.MustCompile(`^[0-9]{1,2}:[0-9]{2}(:[0-9]{2}([.,][0-9]+)?)?$`)

	date        = regexp.MustCompile(`\d{4}-\d\d-\d\d`)
	capitalM    = regexp.MustCompile(`[\d.] *M(\d|\b)`)
	nanoseconds = regexp.MustCompile(`[.,][0-9]{9}$`)
)

// Duration is time.ParseDuration with the days, weeks, months and years of "nats kv", and with
// units as words, as in "1 day".
func Duration(text string) (time.Duration, error) {
	return str2duration.ParseDuration(term.ReplaceAllStringFunc(units.Replace(text), inDays))
}

// term matches a number with its unit.
var term = regexp.MustCompile(`([\d.]+)([a-zA-Z]+)`)

// daysPerUnit holds the units of the nats tool that package str2duration lacks.
var daysPerUnit = map[string]float64{"D": 1, "W": 7, "M": 30, "y": 365, "Y": 365}

// inDays converts a term with a unit of daysPerUnit to days, and returns others unchanged.
func inDays(text string) string {
	parts := term.FindStringSubmatch(text)
	number, err := strconv.ParseFloat(parts[1], 64)
	days, known := daysPerUnit[parts[2]]
	if err != nil || !known {
		return text
	}
	return strconv.FormatFloat(number*days, 'f', -1, 64) + "d"
}

var units = strings.NewReplacer(
	" ", "", "weeks", "w", "week", "w", "days", "d", "day", "d", "hours", "h", "hour", "h",
	"minutes", "m", "minute", "m", "min", "m", "seconds", "s", "second", "s", "sec", "s",
)
