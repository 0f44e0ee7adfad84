package cluster

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/natskv/internal/replica"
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
		write      mvcc.Write
		ttl, exact string
		err        error
	}{
		"none":            {config: markers, write: mvcc.Write{Op: store.Put}},
		"whole seconds":   {write: mvcc.Write{TTL: time.Second}, ttl: "1s"},
		"fraction":        {write: mvcc.Write{TTL: fraction}, ttl: "2s", exact: "+1500000000"},
		"longest":         {write: mvcc.Write{TTL: math.MaxInt64}, ttl: maxTTL.String(), exact: fmt.Sprint("+", int64(maxTTL))},
		"deadline":        {write: mvcc.Write{Deadline: future}, ttl: "2s", exact: fmt.Sprint(future)},
		"past deadline":   {write: mvcc.Write{Deadline: past}, ttl: "1s", exact: fmt.Sprint(past)},
		"exempt":          {write: mvcc.Write{Deadline: mvcc.Exempt}, ttl: "never"},
		"marker":          {config: markers, write: mvcc.Write{Op: store.Delete}, ttl: "1m0s"},
		"marker with TTL": {config: markers, write: mvcc.Write{Op: store.Purge, TTL: time.Second}, ttl: "1s"},
		"below LimitMarkerTTL": {
			config: kv.Config{History: 1, LimitMarkerTTL: time.Minute}, write: mvcc.Write{TTL: time.Second}, ttl: "1s",
		},
		"below LimitMarkerTTL with a history": {
			config: kv.Config{History: 2, LimitMarkerTTL: time.Minute}, write: mvcc.Write{TTL: time.Second}, err: errors.ErrUnsupported,
		},
	} {
		p := &plan{bucket: &bucket{name: "B"}, settings: &settings{Config: c.config}}
		m := nats.NewMsg("k")
		expires, err := p.setExpiry(m, &c.write)
		assert.ErrorIs(t, err, c.err, name)
		assert.Equal(t, c.ttl != "" && c.ttl != "never", expires, name)
		assert.Equal(t, c.ttl, m.Header.Get(jetstream.MsgTTLHeader), name)
		assert.Equal(t, c.exact, m.Header.Get(replica.DeadlineHeader), name)
	}
}
