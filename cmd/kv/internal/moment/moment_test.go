package moment

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParse(t *testing.T) {
	now := time.Date(2026, 12, 23, 15, 4, 5, 0, time.FixedZone("here", 3600))
	for text, want := range map[string]string{
		"now": "2026-12-23 15:04:05", "10m": "2026-12-23 14:54:05", "10 minutes ago": "2026-12-23 14:54:05", "an hour ago": "2026-12-23 14:04:05",
		"2 days": "2026-12-21 15:04:05", "last week": "2026-12-16 15:04:05", "1w": "2026-12-16 15:04:05", "0s": "2026-12-23 15:04:05",
		"yesterday": "2026-12-22 23:59:59", "Yesterday 9:30": "2026-12-22 09:30:59", "today 09:30": "2026-12-23 09:30:59", "today": "2026-12-23 23:59:59",
		"14:18": "2026-12-23 14:18:59", "2026-12-22": "2026-12-22 23:59:59", "2026-12-22 14:18": "2026-12-22 14:18:59",
		"2026-12-22T14:18:03": "2026-12-22 14:18:03", "2026-12-22T14:18:03Z": "2026-12-22 15:18:03", "2026-12-22T14:18:03.5+01:00": "2026-12-22 14:18:03",
	} {
		m, err := Parse(text, now)
		require.NoError(t, err, text)
		require.Equal(t, want, m.Time.In(now.Location()).Format(time.DateTime), text)
	}
	m, err := Parse("7", now)
	require.NoError(t, err)
	require.Equal(t, Moment{Revision: 7}, m)
	for _, text := range []string{"", "-5", "-5m", "soon", "25:00", "2026-13-01", "yesterday tomorrow", "1.5", "ago"} {
		_, err := Parse(text, now)
		require.Error(t, err, text)
	}
}

func TestParseStart(t *testing.T) {
	now := time.Date(2026, 12, 23, 15, 4, 5, 0, time.UTC)
	for text, want := range map[string]string{
		"10m": "2026-12-23T14:54:05Z", "yesterday": "2026-12-22T00:00:00Z", "14:18": "2026-12-23T14:18:00Z",
		"2026-12-22 14:18:03": "2026-12-22T14:18:03Z",
	} {
		m, err := ParseStart(text, now)
		require.NoError(t, err, text)
		require.Equal(t, want, m.Time.Format(time.RFC3339Nano), text)
	}
}

func TestTimeIsInTheFutureUntilItBegins(t *testing.T) {
	now := time.Date(2026, 12, 22, 8, 0, 30, 0, time.FixedZone("", 3600))
	for _, text := range []string{"23:00", "08:01", "07:30 UTC", "2026-12-23"} {
		require.True(t, IsFuture(text, now), text)
	}
	for _, text := range []string{"today", "08:00", "08:00:33", "now", "10m", "yesterday 23:00", "08:30+02", "2300", "soon"} {
		require.False(t, IsFuture(text, now), text)
	}
}

func TestCheck(t *testing.T) {
	now := time.Date(2026, 12, 23, 0, 10, 0, 0, time.FixedZone("here", 3600))
	for _, text := range []string{"23:50", "today 23:50", "00:11", "23:50 UTC", "1M", "2 M ago", "1h2M3s"} {
		require.Error(t, Check(text, now), text)
	}
	for _, text := range []string{"7", "now", "today", "00:10", "00:10:05", "yesterday 23:50", "23:05 UTC", "2026-12-23 23:50", "1m", "5 Min"} {
		require.NoError(t, Check(text, now), text)
	}
}
