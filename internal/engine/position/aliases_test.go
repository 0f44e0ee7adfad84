package position

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestAliases(t *testing.T) {
	first := time.Unix(1e9, 0)
	second := first.Add(time.Hour)
	at := func(created time.Time) string { return SharedName(created) + "-7" }
	a := NewAliases(first).With(second, time.Second).With(second, 0)

	assert.Equal(t, "DE0B6B3A7640000-7", at(first), "the released format")
	assert.Equal(t, at(second), a.Issued(at(first)))
	assert.Equal(t, "REUSED-7", a.Issued("REUSED-7"))
	for _, created := range []time.Time{first, second, second.Add(time.Second)} {
		tracked, unknown := a.Tracked(at(created))
		assert.Equal(t, at(first), tracked)
		assert.False(t, unknown)
	}
	for _, created := range []time.Time{first.Add(1), second.Add(-1), second.Add(time.Second + 1)} {
		tracked, unknown := a.Tracked(at(created))
		assert.Equal(t, at(created), tracked)
		assert.True(t, unknown)
	}
}
