package onserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/store"
)

// An older message never outlives the newest, and both keep their deadlines for databases.
func TestHistoryExpiresWithItsKey(t *testing.T) {
	const second = int64(time.Second)
	for name, c := range map[string]struct {
		op                  store.Operation
		older, newest       int64 // deadlines
		olderTTL, newestTTL string
	}{
		"permanent":     {op: store.Put},
		"only older":    {op: store.Put, older: 3 * second, olderTTL: "3s"},
		"only newest":   {op: store.Put, newest: 5 * second, olderTTL: "5s", newestTTL: "5s"},
		"older is last": {op: store.Put, older: 9 * second, newest: 5 * second, olderTTL: "5s", newestTTL: "5s"},
		"older first":   {op: store.Put, older: 1, newest: 5 * second, olderTTL: "1s", newestTTL: "5s"},
		"exempt":        {op: store.Put, older: engine.Exempt, olderTTL: never},
		"delete marker": {op: store.Delete, newest: 5 * second},
	} {
		records := []store.Record{
			{Key: "k", Revision: 1, Operation: store.Put, Deadline: c.older},
			{Key: "k", Revision: 2, Operation: c.op, Created: second / 2, Deadline: c.newest},
		}
		histories := Histories{Depth: 2, IsDatabase: true}
		histories.Note(&records[0])
		histories.Note(&records[1])
		for i, ttl := range []string{c.olderTTL, c.newestTTL} {
			r := &records[i]
			h := histories.Expiry(r)
			assert.Equal(t, ttl, h.get(TTLHeader), name)
			var want time.Time
			if r.Deadline != 0 && r.Deadline != engine.Exempt {
				want = time.Unix(0, r.Deadline)
			}
			assert.WithinDuration(t, want, h.Expires(time.Unix(0, r.Created), 0), 0, name)
		}
	}
}
