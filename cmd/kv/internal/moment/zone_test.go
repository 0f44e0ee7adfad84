package moment

import (
	"regexp"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"
)

func nowIn(t *testing.T, location string) time.Time {
	zone, err := time.LoadLocation(location)
	require.NoError(t, err)
	return time.Date(2026, 12, 23, 0, 30, 0, 0, zone)
}

func requireParsed(t *testing.T, want, text string, now time.Time) {
	t.Helper()
	m, err := Parse(text, now)
	require.NoError(t, err, text)
	require.Equal(t, want, m.Time.UTC().Format("2006-01-02 15:04:05.999999999"), text)
}

func TestZonesAndFractions(t *testing.T) {
	now := nowIn(t, "Europe/Berlin") // in UTC it is still the day before
	for want, texts := range map[string][]string{
		"2026-12-22 14:18:59.999999999": {
			"2026-12-22 14:18 UTC", "2026-12-22t14:18utc", "2026-12-22 14:18Z", "2026-12-22 14:18 z", "2026-12-22 14:18 GMT",
			"2026-12-22 14:18+00", "2026-12-22 16:18 +0200", "2026-12-22T16:18+02:00", "2026-12-22 09:18-05", "2026-12-22 19:48 +05:30",
			"14:18 UTC", "14:18Z", "9:18-05:00", "today 14:18 UTC", "yesterday 16:18+02",
		},
		"2026-12-22 14:18:03.999999999": {
			"2026-12-22T14:18:03Z", "2026-12-22 14:18:03+00", "2026-12-22 15:18:03", "2026-12-22T14:18:03.000Z",
			"2026-12-22 14:18:03 +0000 UTC", "2026-12-22 11:18:03 -0300 -03",
		},
		"2026-12-22 14:18:03.5": {
			"2026-12-22 15:18:03.5", "2026-12-22 15:18:03,5+01", "14:18:03.5 UTC", "2026-12-22 15:18:03.5 +0100 CET",
			"2026-12-22 15:18:03.5 +0100 CET m=+0.000012345",
		},
		"2026-12-22 14:18:03":           {"2026-12-22 15:18:03.000000000", "2026-12-22T14:18:03.000000000Z", "yesterday 15:18:03.000000000"},
		"2026-12-22 23:59:59.999999999": {"2026-12-22 UTC", "today UTC"},
		"2026-03-29 01:30:59.999999999": {"2026-03-29 02:30"},   // the clocks skip that time
		"2026-10-24 23:59:59.999999999": {"2026-10-25 01:59"},   // before the repeated hour
		"2026-10-25 02:00:00.999999999": {"2026-10-25 3:00:00"}, // after it
		"2026-10-25 22:59:59.999999999": {"2026-10-25"},
	} {
		for _, text := range texts {
			requireParsed(t, want, text, now)
		}
	}
	for _, text := range []string{
		"UTC", "+02:00", "10m UTC", "14:18 CET", "14:18+2", "14:18+25", "14:18+02:", "14:18 UTC+2", "14:18 UTC UTC", "2026-12-22-05", "14:18 +02 pm",
	} {
		_, err := Parse(text, now)
		require.ErrorIs(t, err, errMoment, text)
	}
}

func TestRepeatedTimeNeedsItsOffset(t *testing.T) {
	for _, c := range []struct{ location, text, first, second string }{
		{"Europe/Berlin", "2026-10-25 02:00", "2026-10-25 00:00:59.999999999", "2026-10-25 01:00:59.999999999"},
		{"Europe/London", "2026-10-25T01:59:59", "2026-10-25 00:59:59.999999999", "2026-10-25 01:59:59.999999999"},
		{"America/New_York", "2026-11-01 1:30:00.000000000", "2026-11-01 05:30:00", "2026-11-01 06:30:00"},
		{"Australia/Lord_Howe", "2026-04-05 01:45:00.5", "2026-04-04 14:45:00.5", "2026-04-04 15:15:00.5"},
		{"America/Havana", "2026-11-01 00:00:00.5", "2026-11-01 04:00:00.5", "2026-11-01 05:00:00.5"},
	} {
		now := nowIn(t, c.location)
		_, err := ParseStart(c.text, now)
		require.ErrorContains(t, err, "occurs twice", c.location)
		_, err = Parse(c.text, now)
		require.ErrorContains(t, err, "occurs twice", c.location)
		spellings := regexp.MustCompile(`"(.*?)"`).FindAllStringSubmatch(err.Error(), -1)
		require.Len(t, spellings, 2)
		requireParsed(t, c.first, spellings[0][1], now)
		requireParsed(t, c.second, spellings[1][1], now)
	}
	requireParsed(t, "2026-11-02 04:59:59.999999999", "2026-11-01", nowIn(t, "America/Havana")) // its midnight is repeated
}

func TestOnlyTimesWithoutAZoneAreLocal(t *testing.T) {
	for _, text := range []string{"14:18", "Yesterday", " 2026-12-22T14:18:03 "} {
		require.True(t, IsLocal(text), text)
	}
	for _, text := range []string{"7", "10m", "now", "14:18Z", "14:18+00:00", "today UTC", "--at"} {
		require.False(t, IsLocal(text), text)
	}
}

func TestZoneIsUnknownOnlyIfUTCIsWrong(t *testing.T) {
	for _, tz := range []string{"CET-1", "UTC+2", "UTC+10", "UTC-0:30", "GMT0BST,M3.5.0/1,M10.5.0", "Europe/Berln", ":/missing"} {
		require.True(t, IsUnknownZone(tz, time.UTC), tz)
	}
	for _, tz := range []string{"", ":", "UTC", ":UTC", "utc", "UTC0", "UTC+00:00", "<+00>0", ":/etc/localtime"} {
		require.False(t, IsUnknownZone(tz, time.UTC), tz)
	}
	require.False(t, IsUnknownZone("Europe/Berlin", time.FixedZone("Europe/Berlin", 3600)))
}
