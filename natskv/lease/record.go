package lease

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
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

// A holder that has missed releases publishes their number in place of the end of its random ID, as
// in "JBSWY3DPEHPK3PXPJBSWY3+015". With a field of its own, the value could exceed the size limit
// of a bucket only under contention.
const (
	missedFormat = "+%03d"
	missedLength = len("+999")
	maxMissed    = 999
)

// withMissed returns the ID of a holder that has missed n releases.
func withMissed(id string, n int) string {
	if n == 0 {
		return id
	}
	return id[:len(id)-missedLength] + fmt.Sprintf(missedFormat, min(n, maxMissed))
}

// hasID reports whether the ID of the record is a result of withMissed for id.
func (r record) hasID(id string) bool { return r.ID == withMissed(id, r.missed()) }

// missed returns the number of releases that the holder has missed, or 0 if it does not say.
func (r record) missed() int {
	_, digits, _ := strings.Cut(r.ID, "+")
	n, _ := strconv.ParseUint(digits, 10, 16) // 0 for any other text
	return int(n)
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
