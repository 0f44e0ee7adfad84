package lease

import (
	"encoding/json"
	"errors"
	"regexp"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

var errNoLease = errors.New("the key contains other data and no lease")

// A record is the value of the key. Candidates of all releases share keys, so the format is fixed.
type record struct {
	Holder string        `json:"holder"`
	TTL    time.Duration `json:"ttl"` // in nanoseconds
	ID     string        `json:"id"`  // unique to the lease
}

// commandValue matches the value that "kv lock" writes to a key with a TTL: a host name and a
// process ID.
var commandValue = regexp.MustCompile(`^\S* [1-9]\d{0,9}$`)

// parse returns the record of an entry.
func parse(e jetstream.KeyValueEntry) (record, error) {
	if value := string(e.Value()); commandValue.MatchString(value) {
		return record{Holder: value, TTL: maxTTL, ID: value}, nil // the bucket expires the key
	}
	var r record
	if err := json.Unmarshal(e.Value(), &r); err != nil || r.ID == "" {
		return record{}, errNoLease
	}
	return r, nil
}

// lifetime returns how long a candidate waits for a renewal. It allows for clock drift.
func (r record) lifetime() time.Duration {
	ttl := min(r.TTL, maxTTL)
	return ttl + ttl/10
}
