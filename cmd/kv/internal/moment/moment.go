// Package moment reads moments as people say them: yesterday, 10m, 2026-12-22 14:18, or the revision of a bucket.
package moment

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/xhit/go-str2duration/v2"
)

// A Moment is a time, or a revision if that is zero.
type Moment struct {
	Time     time.Time
	Revision uint64
}

var errMoment = errors.New("a moment is yesterday, 10m, 14:18, 2026-12-22, 2026-12-22 14:18, or a revision of the bucket such as 7")

// Parse reads a moment. A day, a minute and a second include all of it, so yesterday is its end.
func Parse(text string, now time.Time) (Moment, error) {
	if revision, err := strconv.ParseUint(text, 10, 64); err == nil {
		return Moment{Revision: revision}, nil
	}
	words := strings.ToLower(strings.TrimSpace(text))
	if words == "now" {
		return Moment{Time: now}, nil
	}
	ago, _ := strings.CutSuffix(words, " ago")
	if d, err := Duration(article.ReplaceAllString(ago, "1 ")); err == nil && d >= 0 {
		return Moment{Time: now.Add(-d)}, nil
	}
	today := now.Format(time.DateOnly)
	words = strings.Replace(words, "yesterday", now.AddDate(0, 0, -1).Format(time.DateOnly), 1)
	words = strings.Replace(words, "today", today, 1)
	if clock.MatchString(words) {
		words = today + " " + words
	}
	for layout, unit := range map[string]time.Duration{
		time.DateTime: time.Second, "2006-01-02t15:04:05": time.Second, "2006-01-02t15:04:05z07:00": time.Second,
		"2006-01-02 15:04": time.Minute, "2006-01-02t15:04": time.Minute, time.DateOnly: 24 * time.Hour,
	} {
		if t, err := time.ParseInLocation(strings.ToUpper(layout), strings.ToUpper(words), now.Location()); err == nil {
			if t.Nanosecond() == 0 { // a time as tables show it includes the revisions of that second
				t = t.Add(unit - 1)
			}
			return Moment{Time: t}, nil
		}
	}
	return Moment{}, errMoment
}

var (
	article = regexp.MustCompile(`^(an?|last) `)
	clock   = regexp.MustCompile(`^[0-9]{1,2}:[0-9]{2}(:[0-9]{2})?$`)
)

// Duration is time.ParseDuration with days and weeks, as "nats kv" has them, and with units as words: "1 day".
func Duration(text string) (time.Duration, error) {
	return str2duration.ParseDuration(units.Replace(text))
}

var units = strings.NewReplacer(
	" ", "", "weeks", "w", "week", "w", "days", "d", "day", "d", "hours", "h", "hour", "h",
	"minutes", "m", "minute", "m", "min", "m", "seconds", "s", "second", "s", "sec", "s",
)
