package onserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestDeadlinesThatAServerCannotTellApart(t *testing.T) {
	written := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	exact := func(ttl time.Duration) time.Duration { return ttl }
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	for offset, want := range map[time.Duration]bool{0: true, -time.Second: true, time.Second: true, time.Minute: false, -time.Minute: false} {
		c := kv.Change{
			Before:   kv.Entry{Operation: kv.Put},
			Deadline: written.Add(time.Hour),
			Now:      kv.Entry{Operation: kv.Put, Created: written, Expires: written.Add(time.Hour + offset)},
		}
		require.Equal(t, want, IsRestored(&c, b, exact), offset)
	}
}
