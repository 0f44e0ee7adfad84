package ui

import (
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/moment"
)

func TestFormattedTimeSelectsItsInstant(t *testing.T) {
	for location, repeated := range map[string]time.Duration{
		"UTC": 0, "Europe/Berlin": time.Hour, "America/Santiago": time.Hour, "Australia/Lord_Howe": 30 * time.Minute,
	} {
		zone, err := time.LoadLocation(location)
		require.NoError(t, err)
		const step = 30 * time.Minute
		var withOffset time.Duration
		for at := time.Date(2026, 1, 1, 0, 0, 0, 0, zone); at.Year() == 2026; at = at.Add(step) {
			text := formatTime(at, exactLayout)
			m, err := moment.Parse(text, at)
			require.NoError(t, err, text)
			require.True(t, at.Equal(m.Time), text)
			if len(text) > len(exactLayout) {
				withOffset += step
			}
		}
		require.Equal(t, 2*repeated, withOffset, location)
	}
}

func TestNarrowTableKeepsTheDigitsOfATimeTogether(t *testing.T) {
	table := (&Screen{Width: 40}).NewTable("History", "Created", "Value")
	table.Add("2026-10-25 02:30:00.123456789+02:00", "a value that is longer than the time is")
	require.Contains(t, table.Render(), "02:30:00.123456789+02:00")
}
