package loading

import (
	"time"

	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/input"
)

// keyDeadlines has the deadline of each key whose last line in an export expires. In a bucket that
// can revive values (see [backend.Place.CanRevive]), the earlier values of such a key must expire first.
type keyDeadlines map[string]time.Time

// planExpiry returns the deadlines for an import, or nil if the bucket needs none. It fails if a
// value that the bucket already has would return.
func planExpiry(env *cli.Env, b backend.Bucket, in input.Source) (keyDeadlines, error) {
	if !b.Place().CanRevive {
		return nil, nil
	}
	last := map[string]backend.Write{}
	isMarked := map[uint64]bool{} // by the hash of the key: a line hides the values of the bucket
	lines := exportLines{limits: b.Limits()}
	err := lines.eachWrite(withoutBOM(in.Reader()), func(w backend.Write) error {
		delete(last, w.Key)
		switch {
		case w.Method == backend.Purge, w.Method == backend.Delete && !w.HasTTL:
			isMarked[hashKey(w.Key)] = true
		case w.HasTTL:
			last[w.Key] = backend.Write{Method: w.Method, Key: w.Key, TTL: w.TTL, HasTTL: true, Deadline: w.Deadline}
		}
		return nil
	})
	if err != nil || len(last) == 0 {
		return keyDeadlines{}, err
	}
	older, err := backend.ListOlderValues(env.Ctx, b)
	if err != nil {
		return nil, err
	}
	deadlines := keyDeadlines{}
	for key, w := range last {
		if err := older.Check(b, w); err != nil && !isMarked[hashKey(key)] {
			return nil, err
		}
		deadlines[key] = w.Deadline
	}
	return deadlines, nil
}

// apply lets the value of a write expire before its key.
func (d keyDeadlines) apply(w backend.Write) backend.Write {
	if d == nil {
		return w
	}
	w.Older = noOlderValues // planExpiry has checked them
	deadline, expires := d[w.Key]
	if !expires || w.Method != backend.Put || w.HasTTL && !w.Deadline.After(deadline) {
		return w
	}
	const margin = time.Second // for the time until the server receives the write
	w.TTL = max(time.Until(deadline)-margin, time.Second).Truncate(time.Second)
	w.HasTTL = true
	w.Deadline = time.Time{}
	return w
}

var noOlderValues = backend.OlderValues{}
