package message_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/natskv/internal/message"
)

func TestServerTTL(t *testing.T) {
	const longest = time.Duration(math.MaxInt64)
	for d, want := range map[time.Duration]time.Duration{
		-time.Hour: time.Second, 1: time.Second, time.Second: time.Second, time.Second + 1: 2 * time.Second,
		longest: longest.Truncate(time.Second),
	} {
		assert.Equal(t, want, message.ServerTTL(d), d)
	}
}

func TestTTLWithin(t *testing.T) {
	const limit = 5*time.Second + time.Second/2
	assert.Equal(t, 5*time.Second, message.TTLWithin(0, limit))
	assert.Equal(t, 5*time.Second, message.TTLWithin(time.Hour, limit))
	assert.Equal(t, 2*time.Second, message.TTLWithin(2*time.Second, limit))
	assert.Equal(t, time.Second, message.TTLWithin(0, -limit))
}
