package onserver

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/store"
)

// A server gets whole seconds that are never too short, and copies get the exact time.
func TestExpiryBecomesHeaders(t *testing.T) { synctest.Test(t, testExpiryBecomesHeaders) }

func testExpiryBecomesHeaders(t *testing.T) {
	const fraction = 1500 * time.Millisecond
	future := time.Now().Add(fraction).UnixNano()
	past := time.Now().Add(-time.Hour).UnixNano()
	markers := kv.Config{DeleteMarkerTTL: time.Minute}
	for name, c := range map[string]struct {
		config     kv.Config
		write      Write
		ttl, exact string
		rejected   bool
	}{
		"none":            {config: markers, write: Write{Op: store.Put}},
		"whole seconds":   {write: Write{TTL: time.Second}, ttl: "1s"},
		"fraction":        {write: Write{TTL: fraction}, ttl: "2s", exact: "+1500000000"},
		"longest":         {write: Write{TTL: math.MaxInt64}, ttl: MaxTTL.String(), exact: fmt.Sprint("+", int64(MaxTTL))},
		"deadline":        {write: Write{Deadline: future}, ttl: "2s", exact: fmt.Sprint(future)},
		"past deadline":   {write: Write{Deadline: past}, ttl: "1s", exact: fmt.Sprint(past)},
		"exempt":          {write: Write{Deadline: engine.Exempt}, ttl: "never"},
		"marker":          {config: markers, write: Write{Op: store.Delete}, ttl: "1m0s"},
		"marker with TTL": {config: markers, write: Write{Op: store.Purge, TTL: time.Second}, ttl: "1s"},
		"marker after a history": {
			config: kv.Config{History: 2, DeleteMarkerTTL: time.Second}, write: Write{Op: store.Delete}, exact: "key+1000000000",
		},
		"marker with a deadline after a history": {
			config: kv.Config{History: 2}, write: Write{Op: store.Delete, Deadline: future}, exact: fmt.Sprint("key", future),
		},
		"below LimitMarkerTTL": {
			config: kv.Config{History: 1, LimitMarkerTTL: time.Minute}, write: Write{TTL: time.Second}, ttl: "1s",
		},
		"below LimitMarkerTTL with a history": {
			config: kv.Config{History: 2, LimitMarkerTTL: time.Minute}, write: Write{TTL: time.Second}, rejected: true,
		},
	} {
		h := Header{}
		expires, err := h.setExpiry(&c.config, c.write, time.Now())
		assert.Equal(t, c.rejected, err != nil, name)
		assert.Equal(t, c.ttl != "" && c.ttl != "never", expires, name)
		assert.Equal(t, c.ttl, h.get(TTLHeader), name)
		assert.Equal(t, c.exact, h.get(DeadlineHeader), name)
	}
}
